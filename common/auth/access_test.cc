#include "common/auth/access.h"

#include <gtest/gtest.h>

#include <set>

#include "common/auth/testing/test_rules.h"
#include "common/base/rng.h"

namespace coppice::auth {
namespace {

using mvcc::Error;
using mvcc::KeyRange;

const std::string kOpenEnd(1, '\0');

class AccessTest : public testing::Test {
 protected:
  AccessTest() { rules.Apply(RootAndAlice()); }
  Access Alice() const { return {*rules.now, "alice", 0}; }
  Error Check(const mvcc::Command& command) { return Alice().CheckCommand(command, keys); }

  TestRules rules;
  std::set<std::string, std::less<>> attached;  // to any lease
  int seeks = 0;
  const LeaseKeys keys = [this](std::int64_t, std::string_view from, std::string_view& key) {
    ++seeks;
    const auto found = attached.lower_bound(from);
    if (found != attached.end()) key = *found;
    return found != attached.end();
  };
};

TEST_F(AccessTest, RangesOfSeveralRolesCoverWhatAnyOfThemCoversKeyByKey) {
  Rng rng(1);
  const auto letter = [&rng] { return std::string(1, static_cast<char>('c' + rng.Below(8))); };
  for (int round = 0; round < 200; ++round) {
    TestRules random = rules;
    std::vector<KeyRange> granted;
    for (const char* role : {"x", "y"}) {
      random.Apply({AddRole(role), GrantRole("alice", role)});
      for (int i = 0; i < 3; ++i) {
        const Permission permission{Right::kRead, letter(),
                                    rng.Below(9) == 0 ? kOpenEnd : letter()};
        random.Apply({Grant(role, permission)});
        granted.push_back(KeyRange::FromWire(permission.key, permission.range_end));
      }
    }
    const KeyRange asked = KeyRange::FromWire(letter(), rng.Below(4) == 0 ? kOpenEnd : letter());
    if (asked.Empty()) continue;
    bool covered = true;
    for (char c = 'c'; c <= 'k'; ++c) {
      const auto has = [c](const KeyRange& range) { return range.Contains({&c, 1}); };
      covered = covered && (!has(asked) || std::any_of(granted.begin(), granted.end(), has));
    }
    EXPECT_EQ(Access(*random.now, "alice", 0).CheckRange(Right::kRead, asked),
              covered ? Error::kNone : Error::kPermissionDenied);
  }
}

TEST_F(AccessTest, AnOpenEndIsNotOneKey) {
  rules.Apply({Grant("a", {Right::kRead, "k", ""})});
  EXPECT_EQ(Alice().CheckRange(Right::kRead, KeyRange::FromWire("k", "")), Error::kNone);
  EXPECT_EQ(Alice().CheckRange(Right::kRead, KeyRange::FromWire("k", kOpenEnd)),
            Error::kPermissionDenied);
}

TEST_F(AccessTest, PrevKvNeedsReadAloneAndNestedInEitherBranch) {
  rules.Apply({Grant("a", {Right::kWrite, "w", "x"})});
  for (const bool prev_kv : {false, true}) {
    const Error expected = prev_kv ? Error::kPermissionDenied : Error::kNone;
    const mvcc::PutOp put{.key = "w1", .prev_kv = prev_kv};
    const mvcc::DeleteOp erase{KeyRange::FromWire("w", "x"), prev_kv};
    EXPECT_EQ(Check(put), expected);
    EXPECT_EQ(Check(erase), expected);
    auto inner = std::make_unique<mvcc::TxnOp>();
    inner->failure.emplace_back(put);
    mvcc::TxnOp outer;
    outer.success.emplace_back(std::move(inner));
    EXPECT_EQ(Check(std::move(outer)), expected);
  }
  mvcc::TxnOp compares;
  compares.compares.push_back({.range = KeyRange::FromWire("w1", "")});
  EXPECT_EQ(Check(std::move(compares)), Error::kPermissionDenied);
}

TEST_F(AccessTest, ALeaseIsCheckedWithoutWalkingItsKeys) {
  for (int i = 0; i < 1000; ++i) attached.insert("a" + std::to_string(i));
  EXPECT_EQ(Check(mvcc::PutOp{.key = "a", .lease = 1}), Error::kNone);
  EXPECT_EQ(seeks, 2);
  attached.insert("z");
  EXPECT_EQ(Check(mvcc::PutOp{.key = "a", .lease = 1}), Error::kPermissionDenied);
  EXPECT_EQ(Check(mvcc::LeaseRevokeOp{.id = 1}), Error::kPermissionDenied);
  EXPECT_EQ(Check(mvcc::PutOp{.key = "a"}), Error::kNone);
}

TEST_F(AccessTest, EachLeaseOfATransactionIsCheckedOnce) {
  mvcc::TxnOp txn;
  for (const int lease : {1, 2, 1, 3, 2, 3}) {
    txn.success.emplace_back(mvcc::PutOp{.key = "a", .lease = lease});
  }
  EXPECT_EQ(Alice().CheckTxn(txn, keys), Error::kNone);
  EXPECT_EQ(seeks, 3);
}

TEST_F(AccessTest, EachKindOfCallerGetsItsOwnError) {
  const auto put_by = [this](const mvcc::Actor& actor) {
    return CheckApplied(*rules.now, actor, mvcc::PutOp{.key = "a"}, keys);
  };
  const std::uint64_t epoch = rules.now->EpochOf(*rules.now->FindUser("alice"));
  EXPECT_EQ(put_by({mvcc::Actor::Kind::kUser, "alice", epoch}), Error::kNone);
  EXPECT_EQ(put_by({mvcc::Actor::Kind::kCluster}), Error::kNone);
  EXPECT_EQ(put_by({}), Error::kUserEmpty);
  EXPECT_EQ(put_by({mvcc::Actor::Kind::kUser, "a certificate", 0}), Error::kPermissionDenied);
  rules.Apply({{Change::Kind::kSetPassword, "root"}});
  EXPECT_EQ(put_by({mvcc::Actor::Kind::kUser, "alice", epoch}), Error::kNone);
  rules.Apply({{Change::Kind::kSetPassword, "alice"}});
  EXPECT_EQ(put_by({mvcc::Actor::Kind::kUser, "alice", epoch}), Error::kInvalidToken);
  EXPECT_EQ(put_by({mvcc::Actor::Kind::kUser, "alice", 0}), Error::kNone);
}

TEST_F(AccessTest, LeasesExpireWithoutAnActorButAreNotRevokedWithoutOne) {
  EXPECT_EQ(CheckApplied(*rules.now, {}, mvcc::LeaseRevokeOp{1, Index(3)}, keys), Error::kNone);
  EXPECT_EQ(CheckApplied(*rules.now, {}, mvcc::LeaseRevokeOp{1}, keys), Error::kUserEmpty);
  EXPECT_EQ(CheckApplied(*rules.now, {}, EncodeChange(AddUser("x")), keys), Error::kUserEmpty);
  EXPECT_EQ(Check(mvcc::CompactOp{1}), Error::kPermissionDenied);
  EXPECT_EQ(Access(*rules.now, "root", 0).CheckCluster(), Error::kPermissionDenied);
}

}  // namespace
}  // namespace coppice::auth
