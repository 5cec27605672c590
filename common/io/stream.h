#pragma once

#include <utility>
// Boost.Asio 1.74 needs <utility> before it.
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "common/base/time.h"
#include "common/io/stream_filter.h"
#include "common/io/stream_wait.h"

namespace coppice::io {

// Stream is one TCP connection. If it has a filter, such as TLS, all bytes pass through it. It
// moves between loops as a whole: detached from the one, attached to the other. Its owner is kept
// by a shared_ptr, which waits hold, and does not move while one is out. Thread: its loop's.
class Stream {
 public:
  using Socket = boost::asio::ip::tcp::socket;
  static constexpr std::size_t kReadBytes = 64U << 10;  // that one Read takes off the wire
  // Of a filter's bytes that the kernel has refused. No write adds to them; a peer that goes on to
  // ask for answers without taking them is given up.
  static constexpr std::size_t kHeldMax = 64U << 10;

  // What one Read brought.
  struct Input {
    std::string_view bytes = {};  // until this thread reads a stream again
    bool more = false;            // there may be more at once
    bool opened = false;          // the filter's handshake is over: from now on Write takes bytes
    bool held = false;     // the kernel has refused some of the filter's answer: AwaitWritable
    bool ended = false;    // nothing follows these bytes; end_reason() says why
    bool refused = false;  // it ended because our filter refuses the peer, who is still there
  };

  Stream();                           // closed
  explicit Stream(int descriptor);    // of no loop yet
  explicit Stream(Socket connected);  // of the socket's loop
  ~Stream();
  Stream(Stream&& other) noexcept;
  Stream& operator=(Stream&&) = delete;

  // Before any byte has passed: begins the handshake. Null: there is none.
  void SetFilter(std::unique_ptr<StreamFilter> filter);
  const StreamFilter* filter() const;
  bool refuses() const;  // the filter has ended the connection: end_reason() says what the peer did

  void Attach(boost::asio::io_context& context);  // unless it has a loop
  // Leaves the loop and this object, which is closed then. Waits that are out end without a word.
  Stream Detach();
  // Gives back bytes that were read and not used: the next Read brings them.
  void Unread(std::string bytes) { unread_ = std::move(bytes); }

  bool is_open() const { return descriptor_ >= 0; }  // the socket
  // Write takes bytes as soon as the kernel does: there is no filter, or its handshake is over.
  bool ready() const { return filtered_ == nullptr || FilterIsOpen(); }

  // Without a filter, the kernel copies straight to `into`, if that is not empty.
  Input Read(std::span<char> into = {});
  // Returns the next byte on the wire without taking it: empty if none has arrived yet, and nothing
  // if the connection has ended.
  std::optional<std::string> PeekByte() const;
  // Sends some of `bytes`, and says how many; the rest is to be written again once that may help
  // (AwaitWritable, Input::opened). None: the connection has failed.
  std::optional<std::size_t> Write(std::string_view bytes);
  // Sends what the filter still has for the wire. False: some is left, or the handshake goes on.
  bool Flush() { return filtered_ == nullptr || FlushFilter(); }
  // Ends our direction in order: the filter's last words, then a FIN. False: the words wait for
  // room, and for another call. What is read from now on is nobody's.
  bool Finish();
  void Close();  // at once; a filter's last words go if the kernel takes them
  std::string end_reason() const;

  // Calls `next(*owner)` once there may be something to read. One that is out already stays.
  template <typename Owner, typename Next>
  void AwaitReadable(std::shared_ptr<Owner> owner, Next next) {
    if (read_wait_.out || !is_open()) return;
    read_wait_.out = true;
    StreamWaitHandler<Owner, Next> handler{std::move(owner), &read_wait_, next};
    if (unread_.empty()) return socket_->async_wait(Socket::wait_read, std::move(handler));
    // The kernel does not know of them.
    boost::asio::post(socket_->get_executor(), [this, handler]() mutable {
      handler(is_open() ? boost::system::error_code() : boost::asio::error::operation_aborted);
    });
  }
  // The same once the kernel has room. During a handshake it is not what writing waits for: there
  // is no call then, unless the filter has something to send.
  template <typename Owner, typename Next>
  void AwaitWritable(std::shared_ptr<Owner> owner, Next next) {
    if (write_wait_.out || !is_open() || (!ready() && !HoldsBytes())) return;
    write_wait_.out = true;
    socket_->async_wait(Socket::wait_write,
                        StreamWaitHandler<Owner, Next>{std::move(owner), &write_wait_, next});
  }
  bool awaits_writable() const { return write_wait_.out; }

  // The network may lose packets for long: gives the connection up after 5 s without an
  // acknowledgement, instead of TCP's quarter of an hour.
  void NoticeLoss();
  Micros round_trip() const;       // the network's share, by the kernel; 0: unknown
  std::size_t held_bytes() const;  // memory for unread bytes, of the filter and for its bytes
  // 0.0.0.0:0 if unknown.
  boost::asio::ip::tcp::endpoint local() const;
  boost::asio::ip::tcp::endpoint remote() const;

 private:
  struct Filtered;

  bool FilterIsOpen() const;
  bool HoldsBytes() const;
  bool FlushFilter();
  bool SendHeld();
  Input Decode(std::string_view wire);
  std::optional<std::size_t> Encode(std::string_view bytes);
  void Transmit(std::string_view wire);
  std::optional<std::size_t> Send(std::string_view wire);

  int descriptor_ = -1;           // owned by socket_, if there is one
  int error_ = 0;                 // errno of what ended it
  std::optional<Socket> socket_;  // while it belongs to a loop
  std::unique_ptr<Filtered> filtered_;
  std::string unread_;
  StreamWait read_wait_;
  StreamWait write_wait_;
};

}  // namespace coppice::io
