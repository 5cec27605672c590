#include <gtest/gtest.h>

#include <initializer_list>
#include <memory>
#include <set>
#include <string>

#include "test/sim/checks/run_script.h"

namespace coppice::sim {
namespace {

// Lease 1 queues at revision 2, and lease 2 at revision 3.
class LockCheck : public ::testing::Test {
 protected:
  using Broken = std::set<std::string>;

  LockCheck() {
    for (const std::int64_t lease : {1, 2}) {
      run_.Log(mvcc::LeaseGrantOp{lease, 60});
      Put(lease);
    }
  }

  static std::string KeyOf(std::int64_t lease) {
    return std::string(kLockName) + "/" + std::to_string(lease);
  }
  void Put(std::int64_t lease) { run_.Log(mvcc::PutOp{KeyOf(lease), "v", lease}); }
  void Delete(std::int64_t lease) {
    run_.Log(mvcc::DeleteOp{mvcc::KeyRange::FromWire(KeyOf(lease), "")});
  }
  void Succeeds(LockCall::Kind kind, std::int64_t lease) {
    run_.Wait(10);
    run_.history().lock_calls.push_back(std::make_unique<LockCall>(
        LockCall{kind, lease, "v1", run_.now(), run_.now(), true, run_.oracle().revision()}));
    run_.Wait(10);
  }
  // Each pair is a lease, and the revision at which its key is reported.
  void Observe(std::initializer_list<std::pair<std::int64_t, Revision>> leaders) {
    auto& observer = run_.history().observers.emplace_back(std::make_unique<ObserveRecord>());
    for (const auto& [lease, revision] : leaders) {
      const Kv kv = run_.oracle().model().GetAt(KeyOf(lease), revision).value_or(Kv());
      observer->leaders.push_back({run_.now(), revision, kv});
    }
  }

  RunScript run_;
};

TEST_F(LockCheck, AcceptsAReleaseAndTheEndOfALease) {
  Succeeds(LockCall::Kind::kAcquire, 1);
  Succeeds(LockCall::Kind::kRelease, 1);
  Delete(1);
  Succeeds(LockCall::Kind::kAcquire, 2);
  run_.Log(mvcc::LeaseRevokeOp{2});
  Observe({{1, 3}, {2, 4}});
  EXPECT_EQ(run_.Broken(), Broken{});
}

TEST_F(LockCheck, FindsASecondHolder) {
  Succeeds(LockCall::Kind::kAcquire, 2);
  EXPECT_EQ(run_.Broken(), Broken{"K1"});
}

TEST_F(LockCheck, FindsADeletionThatNobodyAskedFor) {
  Succeeds(LockCall::Kind::kRelease, 1);
  Succeeds(LockCall::Kind::kAcquire, 1);
  Delete(1);
  Succeeds(LockCall::Kind::kRelease, 1);
  EXPECT_EQ(run_.Broken(), Broken{"K1"});
}

TEST_F(LockCheck, FindsAMissedProclamation) {
  Put(1);
  Delete(1);
  Observe({{1, 2}, {2, 5}});
  EXPECT_EQ(run_.Broken(), Broken{"K2"});
}

TEST_F(LockCheck, ExcusesAProclamationThatWasCompacted) {
  Put(1);
  Delete(1);
  run_.Compact(5);
  Observe({{1, 2}, {2, 5}});
  EXPECT_EQ(run_.Broken(), Broken{});
}

TEST_F(LockCheck, FindsAWaiterReportedAsTheLeader) {
  Observe({{2, 3}});
  EXPECT_EQ(run_.Broken(), Broken{"K2"});
}

TEST_F(LockCheck, FindsALeaderReportedTwice) {
  Observe({{1, 2}, {1, 3}});
  EXPECT_EQ(run_.Broken(), Broken{"K2"});
}

}  // namespace
}  // namespace coppice::sim
