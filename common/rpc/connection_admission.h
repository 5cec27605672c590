#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <utility>

#include "common/base/account.h"
#include "common/rpc/call_list.h"

namespace coppice::rpc {

// ConnectionAdmission sums up what the calls of one HTTP/2 connection hold, charges it to the
// connection's account, and decides which waiting call goes next. Sizes are in bytes.
//
// Response bytes beyond their stream's window are stalled: they stay for as long as the client does
// not read that stream. Those of streaming calls never count against unary calls, nor the reverse.
// Within one kind they count against a call that would stall too, and against the others only
// beyond one account's worth. Invariant: each sum equals that of the entries. Pure.
class ConnectionAdmission {
 public:
  struct RequestUsage {
    std::size_t open = 0;      // for the stream itself
    std::size_t queued = 0;    // received without admission
    std::size_t admitted = 0;  // received with it
  };
  // Of a request that needs more than its initial window.
  struct UploadUsage {
    std::size_t small = 0;    // its size while it arrives, if it has no Upload
    std::size_t large = 0;    // the same if it has one
    std::size_t covered = 0;  // Upload::covered
    std::size_t blocked = 0;  // 1 while it waits for the process's memory
  };
  struct ResponseUsage {
    std::size_t held = 0;
    std::size_t shared = 0;  // of `held`: SharedBytes, which the budget counts already
    std::size_t unsent = 0;  // ready, or reserved for the response
    std::size_t large = 0;   // `unsent`, if that is a large response of a unary call
    std::size_t ready = 0;   // can be sent now
  };
  static constexpr std::size_t kLargeResponse = 256U << 10;
  static constexpr std::size_t kUntracked = SIZE_MAX;

  enum class Want : std::uint8_t {
    kNothing,
    kWindow,     // to receive the rest of a small request
    kUpload,     // to start the Upload of a large one
    kTurn,       // to be served
    kPlainTurn,  // the same for a page or JSON, which costs more
    kDrained,    // to send more
  };

  // Entry is one call's part of the sums, and its place in a wait list.
  struct Entry : CallNode<WaitingCalls> {
    RequestUsage request;
    UploadUsage upload;
    ResponseUsage response;
    std::size_t window = kUntracked;  // what its stream may send; small responses do not track it
    std::size_t stalled = 0;
    std::size_t wanted = 0;
    bool streams = false;  // it may send several messages
    Want want = Want::kNothing;
  };

  // Round bounds the work that a series of calls to Next starts.
  struct Round {
    int drains_left = 256;
    int turns_left = 256;
  };

  // `wake` is called when Next may have a new result. It must not call back.
  ConnectionAdmission(std::shared_ptr<Account> account, std::function<void()> wake)
      : account_(std::move(account)), wake_(std::move(wake)) {}
  ~ConnectionAdmission() { account_->SetOnLess(nullptr); }

  const std::shared_ptr<Account>& account() const { return account_; }
  const RequestUsage& requests() const { return requests_; }
  const UploadUsage& uploads() const { return uploads_; }
  const ResponseUsage& responses() const { return responses_; }
  std::size_t stalled(bool streams) const { return stalled_[streams ? 1 : 0]; }

  void SetRequest(Entry& entry, const RequestUsage& now) {
    const RequestUsage before = std::exchange(entry.request, now);
    requests_.open += now.open - before.open;  // modulo 2^64, as all these differences
    requests_.queued += now.queued - before.queued;
    requests_.admitted += now.admitted - before.admitted;
    account_->Change(before.open + before.queued + before.admitted,
                     now.open + now.queued + now.admitted);
  }
  void SetResponse(Entry& entry, const ResponseUsage& now) {
    const ResponseUsage before = std::exchange(entry.response, now);
    responses_.held += now.held - before.held;
    responses_.shared += now.shared - before.shared;
    responses_.unsent += now.unsent - before.unsent;
    responses_.large += now.large - before.large;
    responses_.ready += now.ready - before.ready;
    account_->Change(before.held - before.shared, now.held - now.shared);
    if (entry.window != kUntracked) CountStalled(entry, entry.streams);
  }
  void SetWindow(Entry& entry, std::size_t window, bool streams) {
    entry.window = window;
    CountStalled(entry, streams);
  }
  [[gnu::noinline]] void SetUpload(Entry& entry, const UploadUsage& now);

  // Returns true if a complete request may be served without waiting.
  bool TryTurn(const Entry& entry) {
    if (!Fits(entry, 0)) return false;
    ++turns_;
    return true;
  }
  bool MayRespond(const Entry& entry, std::size_t bytes) const {
    return Fits(entry, bytes) && MayQueue(entry, bytes);
  }
  bool MaySend(const Entry& entry) const;
  // Whether so much is stalled already that this call must wait for its own window.
  bool NeedsWindow(const Entry& entry) const;

  // Replaces any earlier wait. `bytes` is the size of the request, or for a turn the response.
  [[gnu::noinline]] void Wait(Entry& entry, Want want, std::size_t bytes);
  void StopWaiting(Entry& entry) {
    if (entry.want != Want::kNothing) Unlist(entry);
  }
  bool any_waits() const { return waiters_ > 0; }
  bool uploads_wait() const { return !uploading_.calls.empty() || uploads_.blocked > 0; }
  // Returns an entry that can have what it wants, or null. The caller ends its wait.
  [[gnu::noinline]] Entry* Next(Round& round);

 private:
  struct WaitList {
    CallList<WaitingCalls> calls;
    std::uint64_t served_at = 0;  // by turns_
    Entry& front() { return static_cast<Entry&>(calls.front()); }
  };

  // Whether `bytes` more fit beside the other calls' work. Any size fits once half of the account
  // is free. Uploads have their own limits, and hold back only further uploads.
  bool Fits(const Entry& entry, std::size_t bytes) const {
    const std::size_t others = account_->held() + responses_.shared - requests_.open -
                               requests_.queued - entry.request.admitted - entry.response.held;
    return others + bytes <= account_->max() || FitsBeside(entry, bytes, others);
  }
  [[gnu::noinline]] bool FitsBeside(const Entry& entry, std::size_t bytes,
                                    std::size_t others) const;
  [[gnu::noinline]] void CountStalled(Entry& entry, bool streams);
  // The stalled bytes of its own kind that do not count against a call with a response of `bytes`.
  std::size_t ExcusedOfKind(const Entry& entry, std::size_t bytes) const;
  std::size_t Excused(const Entry& entry, std::size_t bytes) const {
    return stalled(!entry.streams) + ExcusedOfKind(entry, bytes);
  }
  WaitList& ListOf(const Entry& entry);
  bool MayQueue(const Entry& entry, std::size_t bytes) const;
  bool IsOverdue(const WaitList& list) const;
  bool MayServe(WaitList& list);
  [[gnu::noinline]] void Unlist(Entry& entry);

  const std::shared_ptr<Account> account_;
  const std::function<void()> wake_;
  RequestUsage requests_;
  UploadUsage uploads_;
  ResponseUsage responses_;
  std::array<std::size_t, 2> stalled_{};  // of unary and of streaming calls
  // Calls that different stalled bytes count against must not wait behind each other.
  std::array<WaitList, 2> muted_;  // kDrained, likewise by kind
  WaitList uploading_;             // kUpload
  WaitList streaming_;             // the other wants of streaming calls
  WaitList stalling_;              // turns for a response that exceeds its window
  WaitList queued_;                // the rest
  std::size_t waiters_ = 0;
  std::uint64_t turns_ = 0;  // requests admitted so far
};

}  // namespace coppice::rpc
