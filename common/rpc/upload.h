#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "common/base/budget.h"
#include "common/io/reservation.h"

namespace coppice::rpc {

// Upload admits one large request to the process's memory, whatever its protocol
// (docs/internals/queues.md). While it waits, its sender leaves the rest at the client.
//
// A request gets memory step by step as it arrives. Steps are never waited for, because incomplete
// requests could hold all of them. A request that is denied one queues for its whole size in the
// receiving pool, and goes back to steps if it is slow there. A complete request queues for the
// working pool, whose holders wait for no client. Thread: the loop's.
class Upload {
 public:
  static constexpr std::size_t kExemptBytes = 16U << 10;  // requests up to this need none

  // Sender is the call or session that receives the request. Its On methods never run from within a
  // method of the upload, and may destroy it.
  class Sender {
   public:
    virtual io::Origin origin() const = 0;
    // Of the whole connection, because other requests may be ahead of this one on the wire.
    virtual std::uint64_t received_bytes() const = 0;
    virtual void OnUploadResumed() = 0;  // a wait is over
    // The client has stopped sending, and holds memory that others wait for.
    virtual void OnUploadStalled(const Status& status) = 0;

   protected:
    ~Sender() = default;
  };

  struct Size {
    std::size_t bytes = 0;
    bool exact = true;                // otherwise `bytes` is the most that is accepted
    std::size_t free = kExemptBytes;  // what the client can send without admission
  };

  // `budget` and `sender` outlive the upload. Without a budget, nothing waits.
  Upload(io::Loop& loop, Budget* budget, Sender& sender, const Size& size);
  ~Upload();
  Upload(const Upload&) = delete;
  Upload& operator=(const Upload&) = delete;

  // The request is incomplete, and has `bytes` so far. They may pass granted() by one read, or by a
  // window that has since shrunk.
  void OnReceived(std::size_t bytes);
  // The request is complete, and decodes to at most `bytes`. Returns true if it may be served now.
  bool OnComplete(std::size_t bytes);
  // As Call's.
  bool MayDelay(bool refused) const;
  void OnDelayed();

  bool waiting() const { return state_ == State::kAwaitsRest || state_ == State::kAwaitsWork; }
  bool complete() const { return state_ >= State::kAwaitsWork; }
  std::size_t granted() const { return granted_; }  // how much of the request may arrive
  std::size_t expected() const { return size_.exact ? size_.bytes : granted_; }
  // The most that the request and its copies add to the connection's account.
  std::size_t covered() const {
    return state_ >= State::kWorking ? kCopies * granted_ : std::max(granted_, received_);
  }
  // When the time limit for sending last restarted: after a wait, and every kPaceBytes.
  Time advanced_at() const { return advanced_at_; }

 private:
  enum class State : std::uint8_t {
    kStepping,    // holds steps
    kAwaitsRest,  // holds steps, and queues for the receiving pool
    kReserved,    // holds its whole size in the receiving pool, and is granted it in steps
    kAwaitsWork,  // keeps what it held, and queues for the working pool
    kWorking,     // holds kCopies times its size in the working pool
    kDelayed,     // holds kDelayedCopies times its size outside of the pools
  };
  // The call, the edge, the command or the proxy, and the log or the link each have one.
  static constexpr std::size_t kCopies = 4;
  static constexpr std::size_t kDelayedCopies = 2;
  static constexpr std::size_t kPaceBytes = 128U << 10;

  bool slow() const;
  std::size_t NextGrant() const;
  void CheckPace();
  bool Step();
  bool TakeSteps(std::size_t bytes, std::size_t total_max);
  bool Extend(std::size_t granted, std::size_t total_max);
  void ReturnSteps();
  void AwaitRest();
  void RetryStep();
  void Enter(State state);
  void Resume(State state);

  io::Loop& loop_;
  Budget* const budget_;
  Sender& sender_;
  const Size size_;
  State state_ = State::kStepping;
  std::size_t granted_;
  std::size_t received_ = 0;
  std::size_t step_bytes_ = 0;  // its part of Budget::Inbound::step_bytes
  std::unique_ptr<io::Reservation> receiving_;
  std::unique_ptr<io::Reservation> working_;
  Micros sending_for_ = 0;  // up to counted_at_, without its waits
  Time counted_at_ = loop_.now();
  Time advanced_at_ = loop_.now();
  std::size_t fast_bytes_ = 0;  // what it sent before it became slow
  bool queued_as_slow_ = false;
  bool overstays_ = false;  // it started fast and slowed down, but cannot go back to steps
  Time measured_at_ = 0;    // by CheckPace
  std::size_t measured_bytes_ = 0;
};

}  // namespace coppice::rpc
