#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "common/auth/change.h"
#include "voter/attach/calls.h"
#include "voter/attach/proposer.h"
#include "voter/attach/rules_reader.h"

namespace coppice::attach {

// Returns the change that replaces the cluster's users and roles by those of `rules`.
auth::Change ImportOf(const auth::Rules& rules);

// Users keeps the cluster's users and roles equal to etcd's. It polls etcd's auth revision, and
// runs a RulesReader when that has changed. Meanwhile clients are served under the applied rules.
//
// Invariant: the applied rules have all of etcd's changes up to their revision. Pure.
class Users {
 public:
  static constexpr Micros kPollInterval = kSecond;

  Users(Context& context, Calls& calls) : context_(context), calls_(calls) {}

  // Sends the first poll while the member is still being checked. Its answer waits for Step.
  void PollEarly() { Poll(); }

  // Whether clients may be served under the applied rules. They may not without a recent poll,
  // while only one side has authentication enabled, or if connections keep ending before a change
  // is read.
  bool fresh() const {
    return answered_ == 0 ? context_.now < context_.rules_trusted_until : fresh_;
  }
  // Calls `done` once the applied rules have all that etcd had acknowledged before this call.
  void Refresh(std::function<void()> done) { waiting_.emplace(polls_ + 1, std::move(done)); }
  // etcd has accepted this AuthenticateRequest. Calls `done` as Refresh does, or after a second.
  void LoggedIn(const std::string& request, std::function<void()> done);
  // Requires that the member has passed its MemberCheck.
  void Step(Proposer& log);
  Time NextDeadline() const;
  // The cutover has found the rules equal, and they are the cluster's own now. Ends all waiting.
  void Stop() {
    context_.logins = {};
    Release(UINT64_MAX);
  }

 private:
  struct Polled {
    std::uint64_t number = 0;
    Time sent_at = 0;
    bool enabled = false;
    std::uint64_t revision = 0;
  };

  Time PollDue() const;
  void Poll();
  void TakePoll(const Polled& polled);
  void Release(std::uint64_t number);
  void EndPass(Proposer& log);
  void EndLogins(const auth::Rules& rules, auth::Change& change);

  Context& context_;
  Calls& calls_;
  bool fresh_ = false;
  bool verified_ = false;        // Step has been called
  std::optional<Polled> early_;  // the answer that arrived before that
  Time poll_at_ = 0;
  std::uint64_t polls_ = 0;     // sent so far, which numbers them
  std::uint64_t answered_ = 0;  // answers to this poll and earlier ones are out of date
  std::multimap<std::uint64_t, std::function<void()>> waiting_;  // by the first poll that will do

  bool behind_ = false;  // it has seen a change that is not imported yet
  std::optional<RulesReader> reader_;
  Polled cause_;  // of the last pass
  bool importing_ = false;
  Time pass_at_ = 0;  // the next one may begin
  int failed_passes_ = 0;
  RulesDifference recent_;
};

}  // namespace coppice::attach
