#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "common/io/loop.h"
#include "common/io/newcomer_work.h"
#include "common/io/stream.h"
#include "common/rpc/insertions.h"

namespace coppice::rpc {

// A stream on a loop: reads when there is something, sends once at the end of each turn in which it
// was woken, waits only for what the kernel has refused. A server's works on its input for a short
// time in each turn, and leaves the rest to the next. Thread: the loop's.
class Socket final : public io::TurnTask, public std::enable_shared_from_this<Socket> {
 public:
  // The protocol spoken. Outlives the socket's closing (OnClosed or Close).
  class User {
   public:
    virtual ~User() = default;
    // The stream's filter has ended its handshake; not called without one.
    virtual void OnReady() {}
    // The peer has closed while its bytes waited for an overloaded loop. They still follow.
    virtual void OnAbandoned() {}
    // Of the next wait for the socket.
    virtual io::Priority priority() const { return io::Priority::kPeer; }
    // Bytes came. Returns false if no more are wanted: what Produce has is sent, then closed.
    virtual bool OnBytes(std::string_view bytes) = 0;
    // Whether bytes cost it no more in small pieces than in one.
    virtual bool TakesPieces() const { return true; }
    // False: the socket is not read until the user calls ReadOn. One read may be under way.
    virtual bool WantsBytes() const { return true; }
    // Appends what is to be sent, up to about `size_max` bytes of `out`. Large pieces may go to
    // `insertions` instead, unless that is null.
    virtual void Produce(std::string& out, std::size_t size_max, Insertions* insertions) = 0;
    // Nothing is left to read or write: the connection can be closed. Asked after each flush.
    virtual bool Finished() = 0;
    // Asked repeatedly after the last byte was written. While it is true and the peer has not
    // closed, the socket stays open and OnClosed is delayed.
    virtual bool AwaitsDelivery() { return false; }
    // The peer has closed, the connection failed, or it was finished. The user may be deleted by
    // this.
    virtual void OnClosed(std::string_view reason) = 0;
  };

  // A server's stops reading while its client takes too little: more requests would make more to
  // send. A client's goes on, or both would wait for each other.
  enum class Side { kServer, kClient };

  Socket(io::Loop& loop, io::Stream stream, User& user, Side side);
  ~Socket() override;

  // Before Start: the filter's handshake runs there, where it waits as `flow`, not on the loop.
  void QueueHandshake(io::NewcomerWork& work, const io::Flow& flow);
  void Start();
  void WakeFlush();
  void ReadOn();  // waits, unless it is not to read now
  void Close();   // at once, without OnClosed
  // The user is gone: closes, but for a connection that ended in order, which gives the peer a
  // moment to read our last words.
  void Leave();
  void OnTurn(Time now) override;

  const io::Stream& stream() const { return stream_; }
  // Memory for what the kernel refused, and of the stream.
  std::size_t held_bytes() const { return pending_.capacity() + stream_.held_bytes(); }
  std::size_t unsent_bytes() const { return pending_.size() - pending_sent_; }
  std::uint64_t delivered_bytes() const { return written_ - stream_.unacknowledged_bytes(); }
  bool began_handshake() const { return handshake_ != nullptr && handshake_->steps > 0; }
  Time refused_since() const { return refused_since_; }  // kNever: it takes what it is given

 private:
  friend class HandshakeJob;
  struct Handshake {
    io::NewcomerWork& work;
    const io::Flow flow;
    int steps = 0;
    bool queued = false;  // a step waits or runs
  };

  void WaitReadable();
  void WaitWritable();
  void OnReadable();
  void QueueHandshakeStep();
  void EndHandshakeStep(io::Stream::HandshakeStep& step);
  void OnInput(const io::Stream::Input& input);
  // Gives the user the bytes that this turn has time for. False: that time is over.
  bool Deliver(const io::Stream::Input& input);
  void ReadInNextTurn();
  void OnWritable();
  bool Flush();  // false: closed
  bool Send(std::string_view out, const Insertions& insertions);
  bool SendPending();
  void Fail(std::string_view reason);
  void FinishGracefully(std::string_view reason);
  void AwaitDelivery(std::string_view reason);
  void EndSending();

  io::Loop& loop_;
  const Side side_;
  io::Stream stream_;
  User* user_;                            // null once closed
  User* finished_user_ = nullptr;         // while it awaits delivery
  std::unique_ptr<Handshake> handshake_;  // until it is over
  std::string pending_;
  std::size_t pending_sent_ = 0;
  std::uint64_t written_ = 0;
  Time refused_since_ = kNever;
  bool behind_ = false;     // the last turn left input over
  bool yielded_ = false;    // it reads no more in this turn
  bool stopping_ = false;   // no more bytes are wanted
  bool lingering_ = false;  // the user is gone, our FIN sent or on its way; the rest is thrown away
};

}  // namespace coppice::rpc
