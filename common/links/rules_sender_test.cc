#include "common/links/rules_sender.h"

#include <gtest/gtest.h>

#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "common/auth/rules_wire.h"
#include "common/auth/testing/test_rules.h"
#include "common/base/rng.h"

namespace coppice::links {
namespace {

// RulesConnection queues the payloads that a proxy has not read yet.
class RulesConnection final : public io::Connection {
 public:
  explicit RulesConnection(std::uint64_t id) : id_(id) { hello_.role = NodeRole::kProxy; }
  const io::Hello& peer() const override { return hello_; }
  std::string& BeginFrame(const io::Frame& /*frame*/, std::size_t /*payload_size*/) override {
    return unread.emplace_back();
  }
  std::size_t unsent_bytes() const override { return 0; }
  void Close(const Status& /*reason*/) override {}
  std::uint64_t id() const override { return id_; }

  std::deque<std::string> unread;
  auth::ReceivedRules received;

 private:
  const std::uint64_t id_;
  io::Hello hello_;
};

TEST(RulesSender, ANewUserCostsAFewBytes) {
  auth::TestRules rules;
  rules.Apply(auth::RootAndAlice());
  for (int i = 0; i < 500; ++i) rules.Apply({auth::AddUser("agent-" + std::to_string(i))});
  RulesSender sender([&rules]() -> const auth::RulesPtr& { return rules.now; });
  std::deque<RulesConnection> proxies;
  for (std::uint64_t id = 0; id < 4; ++id) sender.OnOpen(proxies.emplace_back(id));
  rules.Apply({auth::AddUser("late")});
  sender.UpdateAll();
  for (const RulesConnection& proxy : proxies) {
    ASSERT_EQ(proxy.unread.size(), 2U);
    EXPECT_LT(proxy.unread.back().size(), 100U);
  }
}

// Returns the versions of the rules, by index. A refused change repeats the version before it.
std::vector<auth::RulesPtr> RandomRulesHistory(Rng& rng) {
  using Kind = auth::Change::Kind;
  auth::TestRules rules;
  std::vector<auth::RulesPtr> history = {rules.now};
  const std::vector<auth::Change> setup = auth::RootAndAlice();
  for (std::size_t i = 0; i < 150; ++i) {
    const std::string name = std::to_string(rng.Below(3));
    const std::string role = std::to_string(rng.Below(2));
    auth::Change tick{.kind = Kind::kTick, .ttl = 2, .clock = rules.now->sessions->clock};
    for (std::uint64_t login = 0; login < tick.clock; ++login) {
      if (rng.Chance(0.5)) tick.used.push_back(login << 32);
    }
    const std::vector<auth::Change> choices = {
        auth::AddUser(name),
        {Kind::kDeleteUser, name},
        {Kind::kSetPassword, name},
        auth::AddRole(role),
        {Kind::kDeleteRole, "", role},
        auth::GrantRole(name, role),
        auth::Grant(role, {auth::Right::kRead, name}),
        rng.Chance(0.2) ? auth::Change{Kind::kDisable} : tick,
        auth::Enable(static_cast<char>(i)),
        tick};
    rules.Try(i < setup.size() ? setup[i] : choices[rng.Below(choices.size())]);
    history.push_back(rules.now);
  }
  return history;
}

// RulesBackend is a backend with one connection to the proxy under test.
struct RulesBackend {
  void Reconnect() {
    if (connection) sender.OnClosed(*connection);
    sender.OnOpen(connection.emplace(1));
  }

  std::size_t applied = 0;
  auth::RulesPtr rules = std::make_shared<const auth::Rules>();
  RulesSender sender{[this]() -> const auth::RulesPtr& { return rules; }};
  std::optional<RulesConnection> connection;
};

// Backends lag, restart at an earlier entry, and lose unread frames.
void RunBackends(std::uint64_t seed) {
  Rng rng(seed);
  const std::vector<auth::RulesPtr> history = RandomRulesHistory(rng);
  std::deque<RulesBackend> backends(3);
  auth::RulesPtr proxy;
  Index newest;
  for (int step = 0; step < 600; ++step) {
    RulesBackend& backend = backends[rng.Below(backends.size())];
    if (!backend.connection || rng.Chance(0.05)) {
      backend.applied -= std::min<std::size_t>(backend.applied, rng.Below(10));
      backend.rules = history[rng.Chance(0.3) ? 0 : backend.applied];
      backend.Reconnect();
    }
    RulesConnection& connection = *backend.connection;
    if (rng.Chance(0.4)) {
      backend.applied = std::min<std::size_t>(backend.applied + rng.Below(6), history.size() - 1);
      backend.rules = history[backend.applied];
      rng.Chance(0.5) ? backend.sender.UpdateAll() : backend.sender.Update(connection);
    } else if (!connection.unread.empty()) {
      ASSERT_TRUE(auth::ApplyRulesUpdate(connection.unread.front(), proxy, connection.received));
      connection.unread.pop_front();
      newest = std::max(newest, connection.received.base->index);
      const auth::Rules& expected = *history[newest.value()];
      ASSERT_EQ(auth::EncodeRulesDelta(nullptr, *proxy), auth::EncodeRulesDelta(nullptr, expected));
    }
  }
  EXPECT_GT(newest, Index(50));
}

TEST(RulesSender, AProxyHasExactlyTheNewestRulesThatAnyBackendHasSent) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    SCOPED_TRACE(seed);
    RunBackends(seed);
  }
}

}  // namespace
}  // namespace coppice::links
