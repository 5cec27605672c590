#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/auth/change.h"
#include "voter/attach/calls.h"
#include "voter/attach/proposer.h"

namespace coppice::attach {

// Returns the change that replaces the cluster's users and roles by those of `rules`.
auth::Change ImportOf(const auth::Rules& rules);

// Whether a password may have changed between two states of etcd's rules, which show none. Every
// change raises the auth revision by one, so none has if the visible ones account for all of it.
bool MayHidePasswordChange(const auth::Rules& before, const auth::Rules& after);

// Users keeps the cluster's users and roles equal to etcd's. It polls etcd's auth revision, and
// reads them all again when that has changed. Pure.
class Users {
 public:
  static constexpr Micros kPollInterval = kSecond;
  static constexpr Micros kAgeMax = 2 * kSecond;

  Users(Context& context, Calls& calls) : context_(context), calls_(calls) {}

  // Whether the applied rules were etcd's less than kAgeMax ago.
  bool fresh() const { return context_.now < fresh_until_; }
  // Calls `done` once the applied rules have all that etcd had acknowledged before this call.
  void Refresh(std::function<void()> done) { waiting_.emplace(polls_ + 1, std::move(done)); }
  void Step(Proposer& log);
  Time NextDeadline() const;
  // The cutover has found the rules equal, and they are the cluster's own now. Ends all waiting.
  void Stop() { Release(UINT64_MAX); }

 private:
  struct Reading;

  void Poll();
  void TakePoll(std::uint64_t number, Time sent_at, bool enabled, std::uint64_t revision);
  void Release(std::uint64_t number);
  void Read(const std::shared_ptr<Reading>& reading);
  void ReadNext(const std::shared_ptr<Reading>& reading);
  void Finish(const Reading& reading);

  Context& context_;
  Calls& calls_;
  enum class Phase : std::uint8_t { kPolling, kReading, kImporting } phase_ = Phase::kPolling;
  Time poll_at_ = 0;
  Time fresh_until_ = 0;
  std::uint64_t polls_ = 0;     // sent so far, which numbers them
  std::uint64_t answered_ = 0;  // answers to this poll and earlier ones are out of date
  std::multimap<std::uint64_t, std::function<void()>> waiting_;  // by the first poll that will do
  std::optional<auth::Change> import_;
};

}  // namespace coppice::attach
