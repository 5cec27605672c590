#include "common/replica/registry/registry.h"

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "common/mvcc/store.h"
#include "common/replica/registry/registry_renewer.h"

namespace coppice::replica {
namespace {

Registration Make(std::uint64_t id, std::string name, std::int64_t boot = 100) {
  Registration r;
  r.id = NodeId(id);
  r.name = std::move(name);
  r.client_urls = {"http://h:1"};
  r.boot = boot;
  return r;
}

struct RegistryFixture {
  Registry::Outcome Do(const RegistryChange& change) {
    writes.clear();
    const auto outcome = registry.Plan(Index(++index), EncodeRegistryChange(change), writes);
    for (const auto& write : writes) {
      registry.Take(write);
      EXPECT_EQ(write.key.rfind(Registry::kPrefix, 0), 0U);
      if (write.value.empty()) {
        rows.erase(write.key);
      } else {
        rows[write.key] = write.value;
      }
    }
    return outcome;
  }
  std::uint64_t index = 10;
  Registry registry;
  std::vector<mvcc::MetaWrite> writes;
  std::map<std::string, std::string> rows;  // the store's meta
};

std::string Encoded(const Registration& registration) {
  std::string bytes;
  PutRegistration(bytes, registration);
  return bytes;
}

TEST(Registration, UrlsWithANamespaceAreSeparatedUpToTheirLimit) {
  Registration sent = Make(1, "l\xff");
  sent.metrics_url = "unix:///run/a#zone=b";
  sent.read_defaults.emplace_back().scope = 7;
  for (std::uint64_t kind = 1; kind <= kRegistrationNamespaceUrlsMax + 1; ++kind) {
    sent.client_urls.emplace_back(kRegistrationUrlBytesMax, 'u');
    sent.read_defaults.emplace_back().namespace_kind = kind;
  }
  SeparateNamespaces(sent);
  EXPECT_EQ(sent.client_urls.size(), 1U);
  EXPECT_EQ(sent.namespace_urls.size(), kRegistrationNamespaceUrlsMax);
  EXPECT_EQ(CheckRegistration(sent), "");
  Registration read;
  ASSERT_TRUE(ReadRegistration(Encoded(sent), read));
  EXPECT_EQ(read, sent);
  sent.namespace_urls.emplace_back();
  EXPECT_FALSE(ReadRegistration(Encoded(sent), read));
}

TEST(Registry, AZoneReachesTheRowsAndTheProxies) {
  RegistryFixture f;
  Registration r = Make(1, "l1");
  f.Do(RegistryJoin{r});
  r.zone = "far";
  EXPECT_TRUE(f.Do(RegistryJoin{r}).changed);
  Registry restarted;
  for (const auto& [key, value] : f.rows) ASSERT_TRUE(restarted.LoadRow(key, value));
  EXPECT_EQ(restarted.Find(NodeId(1))->registration, r);
  Registry proxy;
  ASSERT_TRUE(proxy.Update(f.registry.Contents().Frame()));
  EXPECT_EQ(proxy.Find(NodeId(1))->registration, r);
}

TEST(Registry, JoinChangeAndExpireAndTheRowsSayTheSame) {
  RegistryFixture f;
  EXPECT_TRUE(f.Do(RegistryJoin{Make(1, "l1")}).changed);
  EXPECT_TRUE(f.Do(RegistryJoin{Make(2, "l2")}).changed);
  EXPECT_FALSE(f.Do(RegistryJoin{Make(2, "l2")}).changed) << "nothing new";
  Registration moved = Make(2, "l2");
  moved.parent = NodeId(1);
  EXPECT_TRUE(f.Do(RegistryJoin{moved}).changed);
  EXPECT_TRUE(f.Do(RegistryExpire{NodeId(1), f.registry.Find(NodeId(1))->version}).changed);
  EXPECT_EQ(f.registry.nodes().size(), 1U);
  f.Do(RegistryJoin{Make(3, "l3")});
  f.Do(RegistryRemove{NodeId(3), "broken disk"});

  Registry loaded;
  for (const auto& [key, value] : f.rows) EXPECT_TRUE(loaded.LoadRow(key, value)) << key;
  EXPECT_EQ(loaded.Contents().Frame(), f.registry.Contents().Frame());
  Registry copied;
  ASSERT_TRUE(copied.Update(f.registry.Contents().Frame()));
  EXPECT_EQ(copied.Contents().Frame(), f.registry.Contents().Frame());
  EXPECT_EQ(copied.version(), f.index);
}

TEST(Registry, AnExpiryDecidedBeforeANodeCameBackDoesNothing) {
  RegistryFixture f;
  f.Do(RegistryJoin{Make(1, "l1")});
  const std::uint64_t seen = f.registry.version();
  f.Do(RegistryJoin{Make(1, "l1", 200)});
  EXPECT_FALSE(f.Do(RegistryExpire{NodeId(1), seen}).changed);
  EXPECT_NE(f.registry.Find(NodeId(1)), nullptr);
}

TEST(Registry, ARemovedIdIsRefusedForEverWithTheReason) {
  RegistryFixture f;
  f.Do(RegistryJoin{Make(1, "l1")});
  EXPECT_TRUE(f.Do(RegistryRemove{NodeId(1), "broken disk"}).changed);
  const auto outcome = f.Do(RegistryJoin{Make(1, "l1", 300)});
  EXPECT_NE(outcome.refused.find("broken disk"), std::string::npos);
  EXPECT_FALSE(f.Do(RegistryRemove{NodeId(7), ""}).changed);
}

TEST(Registry, OfTwoNodesWithOneNameTheOneThatStartedLaterHasIt) {
  RegistryFixture f;
  f.Do(RegistryJoin{Make(1, "l1", 100)});
  EXPECT_TRUE(f.Do(RegistryJoin{Make(2, "l1", 200)}).changed);
  EXPECT_EQ(f.registry.Find(NodeId(1)), nullptr);
  const auto outcome = f.Do(RegistryJoin{Make(1, "l1", 100)});
  EXPECT_FALSE(outcome.changed);
  EXPECT_FALSE(outcome.refused.empty());
  EXPECT_FALSE(f.Do(RegistryJoin{Make(2, "l1", 150)}).changed) << "an older process of that id";
}

TEST(Registry, BadRegistrationsAndMalformedEntriesChangeNothing) {
  RegistryFixture f;
  EXPECT_FALSE(f.Do(RegistryJoin{Make(0, "l1")}).changed);
  EXPECT_FALSE(f.Do(RegistryJoin{Make(1, "")}).changed);
  Registration strange = Make(1, "x");
  strange.role = static_cast<NodeRole>(4);
  EXPECT_FALSE(f.Do(RegistryJoin{strange}).changed);
  Registration eternal = Make(1, "l1");
  eternal.ttl = kRegistrationTtlMax + 1;
  EXPECT_FALSE(f.Do(RegistryJoin{eternal}).changed);
  EXPECT_FALSE(f.registry.Plan(Index(1), "\xff\xff", f.writes).changed);
  EXPECT_TRUE(f.rows.empty());
}

struct RenewerFixture : RegistryFixture {
  Time now = 500 * kSecond;
};

TEST(RegistryRenewer, SendsItselfUntilRegisteredThenSignsOfLife) {
  RenewerFixture f;
  RegistryRenewer renewer(f.registry);
  renewer.SetOwn(Make(1, "l1"));
  EXPECT_EQ(renewer.Take(f.now).joins.size(), 1U);
  EXPECT_EQ(renewer.NextDeadline(), f.now + 500 * kMillisecond);
  f.Do(RegistryJoin{Make(1, "l1")});
  f.now = renewer.NextDeadline();
  EXPECT_EQ(f.now, 500 * kSecond + 2500 * kMillisecond);
  EXPECT_EQ(renewer.Take(f.now).renewals.size(), 1U);
  renewer.UpstreamChanged(f.now);
  EXPECT_LE(renewer.NextDeadline(), f.now);
  f.Do(RegistryRemove{NodeId(1), "broken disk"});
  EXPECT_NE(renewer.Refused().find("broken disk"), std::string::npos);
  EXPECT_EQ(renewer.NextDeadline(), kNever);
}

TEST(RegistryRenewer, BundlesWhatComesFromBelowAndAddsTheTimeItHeldIt) {
  RenewerFixture f;
  RegistryRenewer relay(f.registry);
  relay.Received(f.now, {{{NodeId(1), 100, 5}}, {}});
  relay.Received(f.now + 10, {{{NodeId(2), 100, 0}, {NodeId(1), 100, 0}}, {}});
  const Time due = relay.NextDeadline();
  EXPECT_EQ(due, f.now + 500 * kMillisecond);
  const RenewBundle bundle = relay.Take(due);
  ASSERT_EQ(bundle.renewals.size(), 2U);
  EXPECT_EQ(bundle.renewals[0].age, due - f.now - 10);
  relay.Received(f.now, {{}, {Make(4, "l4")}});
  EXPECT_EQ(relay.NextDeadline(), f.now + 10 * kMillisecond) << "joins are urgent";
}

}  // namespace
}  // namespace coppice::replica
