#include "voter/leader/registry_keeper.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/mvcc/store.h"
#include "common/replica/registry/registry_renewer.h"

namespace coppice::voter {
namespace {

using namespace replica;

Registration Make(std::uint64_t id, std::string name, std::int64_t boot = 100) {
  Registration r;
  r.id = NodeId(id);
  r.name = std::move(name);
  r.client_urls = {"http://h:1"};
  r.boot = boot;
  return r;
}

struct LeaderFixture {
  void Do(const RegistryChange& change) { Pass({EncodeRegistryChange(change)}); }
  void Pass(const std::vector<std::string>& payloads) {
    for (const std::string& payload : payloads) registry.Apply(Index(++index), payload, writes);
  }
  // Time passes with a quorum.
  void Wait(Micros duration) {
    for (const Time end = now + duration; now < end;) {
      keeper.Confirmed(now = std::min(now + kSecond, end));
    }
  }
  std::uint64_t index = 10;
  Registry registry;
  std::vector<mvcc::MetaWrite> writes;
  Time now = 500 * kSecond;
  RegistryKeeper keeper{now, registry};
};

TEST(RegistryKeeper, AJoinIsProposedOnceAndARenewalNever) {
  LeaderFixture f;
  std::vector<std::string> out;
  f.keeper.Received(f.now, {{}, {Make(1, "l1")}}, out);
  f.keeper.Received(f.now + 1, {{}, {Make(1, "l1")}}, out);
  ASSERT_EQ(out.size(), 1U);
  f.Pass(out);
  out.clear();
  f.keeper.Received(f.now + 2, {{{NodeId(1), 100, 0}}, {Make(1, "l1")}}, out);
  EXPECT_TRUE(out.empty());
  f.keeper.Received(f.now + 3, {{}, {Make(2, "l1", 50)}}, out);
  EXPECT_TRUE(out.empty()) << "what the registry would refuse is not proposed";
}

TEST(RegistryKeeper, SilenceOfATtlExpiresAndRenewalsAgeCounts) {
  LeaderFixture f;
  f.Do(RegistryJoin{Make(1, "l1")});
  f.Do(RegistryJoin{Make(2, "l2")});
  std::vector<std::string> out;
  f.Wait(5 * kSecond);
  f.keeper.Received(f.now, {{{NodeId(1), 100, 2 * kSecond}}, {}}, out);
  f.keeper.Received(f.now, {{{NodeId(2), 99, 0}}, {}}, out);
  EXPECT_EQ(f.keeper.NextDeadline(), 510 * kSecond) << "l2's renewal is another process's";
  f.Wait(5 * kSecond);
  f.keeper.Expire(f.now, out);
  ASSERT_EQ(out.size(), 1U);
  f.keeper.Expire(f.now, out);
  EXPECT_EQ(out.size(), 1U) << "on its way";
  f.Pass(out);
  EXPECT_EQ(f.registry.Find(NodeId(2)), nullptr);
  EXPECT_EQ(f.keeper.NextDeadline(), 513 * kSecond);
}

TEST(RegistryKeeper, ANewLeaderWaitsAFullTtl) {
  LeaderFixture f;
  f.Do(RegistryJoin{Make(1, "l1")});
  std::vector<std::string> out;
  f.Wait(10 * kSecond - 1);
  f.keeper.Expire(f.now, out);
  EXPECT_TRUE(out.empty());
  EXPECT_EQ(RegistryKeeper(f.now, f.registry).NextDeadline(), f.now + 10 * kSecond);
}

TEST(RegistryKeeper, ASilentNodeExpiresEvenIfRoundsAreRare) {
  LeaderFixture f;
  f.Do(RegistryJoin{Make(1, "l1")});
  f.Do(RegistryJoin{Make(2, "l2")});
  std::vector<std::string> out;
  for (int round = 0; round < 7; ++round) {
    f.keeper.Received(f.now += 30 * kSecond, {{{NodeId(1), 100, 0}}, {}}, out);
    f.keeper.Confirmed(f.now);
    f.keeper.Expire(f.now, out);
  }
  f.Pass(out);
  EXPECT_NE(f.registry.Find(NodeId(1)), nullptr);
  EXPECT_EQ(f.registry.Find(NodeId(2)), nullptr);
}

TEST(RegistryKeeper, LooksForSilentNodesTwiceASecond) {
  LeaderFixture f;
  f.Do(RegistryJoin{Make(1, "l1")});
  std::vector<std::string> out;
  f.Wait(10 * kSecond);  // its TTL
  f.keeper.Expire(f.now - 100 * kMillisecond, out);
  f.keeper.Expire(f.now, out);
  EXPECT_TRUE(out.empty());
  f.keeper.Expire(f.now + 400 * kMillisecond, out);
  EXPECT_EQ(out.size(), 1U);
}

Registration At(const std::string& url, std::uint64_t id, std::int64_t boot) {
  Registration r = Make(id, "l1", boot);
  r.client_urls = r.peer_urls = {url};
  return r;
}

// Whether the leader proposes the join.
bool Admits(LeaderFixture& f, const Registration& join) {
  std::vector<std::string> out;
  f.keeper.Received(f.now, {{}, {join}}, out);
  return !out.empty();
}

TEST(RegistryKeeper, ANameIsKeptUntilItsHolderMissesTwoHeartbeats) {
  LeaderFixture f;
  f.Do(RegistryJoin{At("http://a:1", 1, 100)});
  const Registration second = At("http://b:1", 2, 200);
  EXPECT_FALSE(Admits(f, second)) << "a new leader has not had time to hear the holder";
  f.Wait(60 * kSecond);
  std::vector<std::string> out;
  f.keeper.Received(f.now, {{{NodeId(1), 100, 0}}, {}}, out);
  f.Wait(5 * kSecond);
  EXPECT_FALSE(Admits(f, second));
  RegistryRenewer renewer(f.registry);
  renewer.SetOwn(second);
  EXPECT_TRUE(renewer.Refused().starts_with("the name \"l1\" is in use by node 1."));
  f.Wait(kSecond);
  EXPECT_TRUE(Admits(f, second));
}

TEST(RegistryKeeper, ANameIsNotTakenBecauseTheLeaderWasPaused) {
  LeaderFixture f;
  f.Do(RegistryJoin{At("http://a:1", 1, 100)});
  f.now += 20 * kSecond;
  EXPECT_FALSE(Admits(f, At("http://b:1", 2, 200)));
  f.keeper.Confirmed(f.now);
  EXPECT_FALSE(Admits(f, At("http://b:1", 2, 200)));
  f.Wait(5 * kSecond);
  EXPECT_TRUE(Admits(f, At("http://b:1", 2, 200)));
}

TEST(RegistryKeeper, OfTwoNewNodesWithOneNameOnlyTheFirstIsProposed) {
  LeaderFixture f;
  EXPECT_TRUE(Admits(f, At("http://a:1", 1, 100)));
  EXPECT_FALSE(Admits(f, At("http://b:1", 2, 200)));
}

TEST(RegistryKeeper, ANodeAtTheHoldersAddressesTakesItsNameAtOnce) {
  LeaderFixture f;
  f.Do(RegistryJoin{At("http://a:1", 1, 100)});
  EXPECT_TRUE(Admits(f, At("http://a:1", 2, 200)));
}

TEST(RegistryKeeper, EqualLoopbackAddressesCountOnlyInAClusterOnOneHost) {
  LeaderFixture f;
  f.Do(RegistryJoin{At("http://localhost:1", 1, 100)});
  f.Do(RegistryJoin{Make(9, "remote")});
  EXPECT_FALSE(Admits(f, At("http://localhost:1", 2, 200)));
  f.Do(RegistryRemove{NodeId(9), "gone"});
  EXPECT_TRUE(Admits(f, At("http://localhost:1", 2, 200)));
}

TEST(RegistryKeeper, AVoterKeepsItsNameUntilItIsRemoved) {
  LeaderFixture f;
  Registration voter = At("http://a:1", 1, 100);
  voter.role = NodeRole::kVoter;
  f.Do(RegistryJoin{voter});
  EXPECT_FALSE(Admits(f, At("http://b:1", 2, 200)));
  auto membership = std::make_shared<Membership>();
  membership->removed.push_back(voter.id);
  f.keeper.SetMembership(membership);
  EXPECT_TRUE(Admits(f, At("http://b:1", 2, 200)));
}

// A leader that a learner has joined at 2 s, and which hears no more of it.
struct LeaderWithSilentLearner : LeaderFixture {
  LeaderWithSilentLearner() {
    Run(1, 1);
    keeper.Received(now + 2 * kSecond, {{}, {Make(2, "l1")}}, proposed);
  }
  void Run(int from_s, int to_s, bool confirmed = true) {
    for (int second = from_s; second <= to_s; ++second) {
      if (confirmed) keeper.Confirmed(now + second * kSecond);
      keeper.Step(now + second * kSecond, proposed);
      if (!proposed.empty()) keeper.Changed();
      Pass(std::exchange(proposed, {}));
    }
  }
  bool HasLearner() const { return registry.Find(NodeId(2)) != nullptr; }

  std::vector<std::string> proposed;
};

TEST(RegistryKeeper, TheFirstLearnerOfAClusterExpiresAfterItsOwnTtl) {
  LeaderWithSilentLearner leader;
  leader.Run(2, 11);
  EXPECT_TRUE(leader.HasLearner());
  leader.Run(12, 12);
  EXPECT_FALSE(leader.HasLearner());
}

TEST(RegistryKeeper, APauseOrAnOutageDoesNotCountAsSilence) {
  for (const bool paused : {true, false}) {
    LeaderWithSilentLearner leader;
    leader.Run(2, 4);
    leader.Run(paused ? 24 : 5, 24, /*confirmed=*/false);
    leader.Run(25, 31);
    EXPECT_TRUE(leader.HasLearner());
    leader.Run(32, 32);
    EXPECT_FALSE(leader.HasLearner());
  }
}

}  // namespace
}  // namespace coppice::voter
