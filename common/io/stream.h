#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/time.h"
#include "common/io/activity.h"
#include "common/io/descriptor_waits.h"
#include "common/io/net/address.h"
#include "common/io/stream_filter.h"

namespace coppice::io {

// Stream is one TCP connection. If it has a filter, such as TLS, all bytes pass through it. It
// moves between loops as a whole: detached from the one, attached to the other. Its owner is kept
// by a shared_ptr, which waits hold, and does not move while one is out. Thread: its loop's.
class Stream {
 public:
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

  // One step of a filter's handshake, which any thread may run. It owns the filter meanwhile.
  class HandshakeStep {
   public:
    void Run();

   private:
    friend class Stream;
    std::unique_ptr<StreamFilter> filter_;  // null if there was nothing to read
    std::string wire_;
    std::string plain_;
    std::string answer_;
    StreamFilter::State state_ = StreamFilter::State::kHandshake;
    bool ended_ = false;
  };

  Stream();                         // closed
  explicit Stream(int descriptor);  // of no loop yet
  ~Stream();
  Stream(Stream&& other) noexcept;
  Stream& operator=(Stream&&) = delete;

  // Before any byte has passed: begins the handshake. Null: there is none.
  void SetFilter(std::unique_ptr<StreamFilter> filter);
  const StreamFilter* filter() const;
  bool refuses() const;  // the filter has ended the connection: end_reason() says what the peer did

  void Attach(AsioContext& context);  // unless it has a loop
  // Of the waits that begin later, on this loop.
  void SetPriority(Priority priority) {
    if (waits_ != nullptr) waits_->SetPriority(priority);
  }
  // Leaves the loop and this object, which is closed then. Waits that are out end without a word.
  Stream Detach();
  // Gives back bytes that were read and not used: the next Read brings them.
  void Unread(std::string bytes) { unread_ = std::move(bytes); }

  bool is_open() const { return descriptor_ >= 0; }  // the socket
  // Write takes bytes as soon as the kernel does: there is no filter, or its handshake is over.
  bool ready() const { return filtered_ == nullptr || FilterIsOpen(); }

  // Without a filter, the kernel copies straight to `into`, if that is not empty.
  Input Read(std::span<char> into = {});
  // These two replace a Read while in_handshake(). Between them there is no filter(), and the
  // stream must not be read. The input's bytes lie in `step`.
  HandshakeStep BeginHandshakeStep();
  Input EndHandshakeStep(HandshakeStep& step);
  bool in_handshake() const;
  // These two make a system call, and also work while another thread writes.
  bool HasUnreadInput() const;
  bool PeerHasClosed() const;  // even if its last bytes are unread
  // Returns the next byte on the wire without taking it: empty if none has arrived yet, and nothing
  // if the connection has ended.
  std::optional<std::string> PeekByte() const;
  // Sends some of `bytes`, and says how many; the rest is to be written again once that may help
  // (AwaitWritable, Input::opened). None: the connection has failed.
  std::optional<std::size_t> Write(std::string_view bytes);
  // The same for several pieces with one system call. Only for a stream without a filter.
  std::optional<std::size_t> WritePieces(std::span<const std::string_view> pieces);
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
    if (!is_open() || waits_->awaits_readable()) return;
    waits_->AwaitReadable(Continuation<Owner, Next>{std::move(owner), next}, !unread_.empty());
  }
  // The same once the kernel has room. During a handshake it is not what writing waits for: there
  // is no call then, unless the filter has something to send.
  template <typename Owner, typename Next>
  void AwaitWritable(std::shared_ptr<Owner> owner, Next next) {
    if (!is_open() || awaits_writable() || (!ready() && !HoldsBytes())) return;
    waits_->AwaitWritable(Continuation<Owner, Next>{std::move(owner), next});
  }
  bool awaits_writable() const { return waits_ != nullptr && waits_->awaits_writable(); }

  // The network may lose packets for long: gives the connection up after 5 s without an
  // acknowledgement, instead of TCP's quarter of an hour.
  void NoticeLoss();
  Micros round_trip() const;       // the network's share, by the kernel; 0: unknown
  std::size_t held_bytes() const;  // memory for unread bytes, of the filter and for its bytes
  // Bytes that were written and have not reached the peer's kernel. Makes a system call.
  std::size_t unacknowledged_bytes() const;
  // About how many bytes the kernel would take now; SIZE_MAX if unknown. Makes a system call.
  std::size_t send_room() const;
  // 0.0.0.0:0 if unknown.
  HostPort local() const;
  HostPort remote() const;
  bool is_from_this_host() const;  // over loopback or a Unix socket
  Origin origin() const;           // remote(), or all zeros

 private:
  struct Filtered;
  // With a `next` that captures nothing, this fits into a task without an allocation.
  template <typename Owner, typename Next>
  struct Continuation {
    void operator()() { next(*owner); }
    std::shared_ptr<Owner> owner;
    [[no_unique_address]] Next next;
  };

  bool FilterIsOpen() const;
  bool HoldsBytes() const;
  bool FlushFilter();
  bool SendHeld();
  Input Receive(std::span<char> into);
  Input Decode(std::string_view wire);
  Input AfterDecode(StreamFilter::State state, std::string_view plain, std::string_view answer);
  std::optional<std::size_t> Encode(std::string_view bytes);
  void Transmit(std::string_view wire);
  std::optional<std::size_t> Send(std::string_view wire);

  int descriptor_ = -1;
  int error_ = 0;                           // errno of what ended it
  std::unique_ptr<DescriptorWaits> waits_;  // while it belongs to a loop
  std::unique_ptr<Filtered> filtered_;
  std::string unread_;
};

}  // namespace coppice::io
