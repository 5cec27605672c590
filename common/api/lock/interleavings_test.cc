// Runs Bid and Release against the store's reference model in every order of their steps
// (ADR 0059): two calls with one lease, a rival, and the client's Proclaim and Unlock.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <deque>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <utility>

#include "common/api/lock/bid.h"
#include "common/api/lock/release.h"
#include "common/api/wire/encode.h"
#include "common/api/wire/parse.h"
#include "common/base/check.h"
#include "common/mvcc/testing/model.h"

namespace coppice::api {
namespace {

using mvcc::testing::Kv;

constexpr std::int64_t kLease = 1;
constexpr std::int64_t kRivalLease = 2;
constexpr const char* kKey = "n/1";
constexpr const char* kRivalKey = "n/2";
constexpr const char* kProclaimed = "proclaimed";

// Store serves the requests of Bid and Release from the reference model.
class Store {
 public:
  Store() {
    for (const std::int64_t lease : {kLease, kRivalLease}) Apply(mvcc::LeaseGrantOp{lease, 60});
  }

  // Returns nothing if the store refuses the request.
  std::optional<std::string> Serve(const StepRequest& request) {
    std::string response;
    if (request.method == Method::kRange) {
      ParsedRange parsed;
      mvcc::RangeResult found;
      COPPICE_CHECK(ParseRange(request.bytes, parsed).ok(), "the range is valid");
      model_.Range(parsed.op, found);
      const RangeResponse encoded({.revision = revision()}, found.kvs, found.more, found.count);
      for (const std::string_view piece : encoded.pieces()) response += piece;
      return response;
    }
    mvcc::TxnOp txn;
    COPPICE_CHECK(ParseTxn(request.bytes, Limits(), txn).ok(), "the transaction is valid");
    const mvcc::CommandResult result = Apply(std::move(txn));
    if (result.error != mvcc::Error::kNone) return std::nullopt;
    EncodeTxn({.revision = revision()}, std::get<mvcc::TxnResult>(result.value), response);
    return response;
  }
  mvcc::CommandResult Apply(const mvcc::Command& command) {
    mvcc::CommandResult result = model_.Apply(command, Index(1));
    model_.ForgetPast();
    return result;
  }
  // An absent key has revisions of 0.
  Kv Get(const std::string& key) const { return model_.GetAt(key, revision()).value_or(Kv()); }
  bool Holds(const std::string& key) const {
    const Revision own = Get(key).create;
    const Revision other = Get(key == kKey ? kRivalKey : kKey).create;
    return own != 0 && (other == 0 || own < other);
  }
  Revision revision() const { return model_.revision(); }
  bool lease_lives() const { return model_.leases().contains(kLease); }

 private:
  mvcc::testing::Model model_;
};

enum class Phase : std::uint8_t {
  kUnsent,
  kOpen,
  kLeft,     // the caller has left, and one request may still be applied
  kLeaving,  // only the withdrawal remains
  kOver,
};

struct Scenario {
  std::array<std::optional<std::string>, 2> values;  // of the two calls; none: Lock
  bool proclaims = false;
  bool unlocks = false;
  bool lease_ends = false;
  bool times_out = false;         // one request gets no answer, and is applied at any later time
  bool withdraws_always = false;  // a planted bug: any call deletes the key that it wrote last
};

// What the explorer knows beside the store and the calls.
struct Facts {
  std::array<Phase, 3> phases{};  // of the two calls, and the rival's
  Phase unlock = Phase::kUnsent;
  Revision returned = 0;  // the create revision of the newest key that a call has returned
  bool proclaimed = false;
  std::array<bool, 2> before_proclamation{};  // the call had left by then, or had seen the key
  std::array<bool, 2> after_unlock{};         // the call began after the caller of Unlock had left
  bool reacquired = false;                    // such a call has returned the key
  bool was_oldest = false;                    // the key has been at the head of the queue
  bool timed_out = false;
  std::size_t stray_of = 0;
  auto operator<=>(const Facts&) const = default;
};

struct World {
  Store store;
  std::array<Bid, 3> bids;
  Release release{kKey, std::nullopt};
  std::optional<Bid> stray{};  // as it was when its write timed out
  Facts facts;
  std::string trace;
};

using Key =
    std::tuple<Revision, std::string, bool, Facts, Release::State, std::array<Bid::State, 4>>;

// Worlds with equal keys have the same future. Requests only compare revisions with those of the
// keys that exist, so each revision is replaced by the results of those comparisons.
Key KeyOf(const World& world) {
  const Kv kv = world.store.Get(kKey);
  const Revision rival = world.store.Get(kRivalKey).create;
  const auto reduce = [&](Revision revision) -> Revision {
    if (revision == 0) return 0;
    return 1 + (revision == kv.create ? 2 : 0) + (revision == kv.mod ? 4 : 0) +
           (revision == rival ? 8 : 0) + (revision > rival ? 16 : 0);
  };
  std::array<Bid::State, 4> bids;
  for (std::size_t call = 0; call < world.bids.size(); ++call) {
    if (world.facts.phases[call] != Phase::kOver) bids[call] = world.bids[call].state();
  }
  if (world.stray) bids[3] = world.stray->state();
  for (Bid::State& bid : bids) {
    for (Revision* each : {&bid.place.revision, &bid.written, &bid.seen}) *each = reduce(*each);
  }
  Release::State release;
  if (world.facts.unlock != Phase::kOver) release = world.release.state();
  if (release.created) release.created = reduce(*release.created);
  release.modified = reduce(release.modified);
  Facts facts = world.facts;
  facts.returned = reduce(facts.returned);
  const Revision keys = reduce(kv.create) * 32 + reduce(rival);
  return {keys, kv.value, world.store.lease_lives(), facts, release, bids};
}

// Explorer searches breadth first, so that it reports a shortest violation.
class Explorer {
 public:
  explicit Explorer(Scenario scenario) : scenario_(std::move(scenario)) {}

  // Returns the first violation with its steps, or an empty string.
  std::string Run() {
    queue_.push_back(
        {.store = {},
         .bids = {Bid("n", kLease, scenario_.values[0]), Bid("n", kLease, scenario_.values[1]),
                  Bid("n", kRivalLease, std::nullopt)},
         .facts = {},
         .trace = {}});
    for (; !queue_.empty() && violation_.empty(); queue_.pop_front()) {
      const World& world = queue_.front();
      CheckNothingIsLeftBehind(world);
      for (std::size_t call = 0; call < world.bids.size(); ++call) ExpandCall(world, call);
      ExpandUnlock(world);
      ExpandOthers(world);
    }
    return violation_;
  }
  std::size_t states() const { return seen_.size(); }

 private:
  static constexpr std::size_t kRival = 2;

  template <typename Change>
  void Try(const World& from, const std::string& step, const Change& change) {
    World next = from;
    next.trace += step + "; ";
    change(next);
    next.facts.was_oldest = next.facts.was_oldest || next.store.Holds(kKey);
    if (seen_.insert(KeyOf(next)).second) queue_.push_back(std::move(next));
  }
  void Require(bool holds, const World& world, const char* what) {
    if (!holds && violation_.empty()) violation_ = std::string(what) + ": " + world.trace;
  }

  void ExpandCall(const World& world, std::size_t call) {
    const std::string name = call == kRival ? "rival" : "call " + std::to_string(call);
    const Phase phase = world.facts.phases[call];
    const Bid::Step step = world.bids[call].state().step;
    const bool asks = step != Bid::Step::kWait && step != Bid::Step::kWon;
    if (phase == Phase::kUnsent) {
      Try(world, name + " begins", [&](World& next) {
        next.facts.phases[call] = Phase::kOpen;
        if (call != kRival) next.facts.after_unlock[call] = next.facts.unlock > Phase::kOpen;
      });
    }
    if (phase == Phase::kOpen || (phase == Phase::kLeft && asks)) {
      Try(world, name + " takes step " + std::to_string(static_cast<int>(step)),
          [&](World& next) { Advance(next, call); });
    }
    if (call == kRival) return;
    if (phase == Phase::kOpen) {
      Try(world, name + " is canceled",
          [&](World& next) { next.facts.phases[call] = Phase::kLeft; });
    }
    const bool writes = step == Bid::Step::kEnter || step == Bid::Step::kClaim;
    if (phase == Phase::kOpen && writes && scenario_.times_out && !world.facts.timed_out) {
      Try(world, name + "'s write times out", [&](World& next) {
        next.facts.timed_out = true;
        next.stray = next.bids[call];
        next.facts.stray_of = call;
      });
    }
    if (phase == Phase::kLeft || phase == Phase::kLeaving) {
      Try(world, name + " withdraws", [&](World& next) { Leave(next, call); });
    }
  }

  void Advance(World& world, std::size_t call) {
    Bid& bid = world.bids[call];
    if (bid.state().step == Bid::Step::kWait) return bid.Wake();  // also without a reason
    if (bid.state().step == Bid::Step::kWon) return Return(world, call);
    const std::optional<std::string> response = Serve(world, call, bid.request());
    const bool ok = response && bid.Take(*response).ok();
    Phase& phase = world.facts.phases[call];
    if (!ok || phase == Phase::kLeft) phase = Phase::kLeaving;
    if (bid.state().step != Bid::Step::kWon) return;
    const Kv kv = world.store.Get(bid.state().place.key);
    Require(world.store.Holds(kv.key) && kv.create == bid.state().place.revision, world,
            "a call has won with a key that is not the oldest");
  }

  std::optional<std::string> Serve(World& world, std::size_t call, const StepRequest& request) {
    const bool proclaimed = world.store.Get(kKey).value == kProclaimed;
    std::optional<std::string> response = world.store.Serve(request);
    const bool late = call != kRival && world.facts.before_proclamation[call];
    Require(!late || !proclaimed || world.store.Get(kKey).value == kProclaimed, world,
            "a late Campaign has overwritten a proclamation");
    return response;
  }

  static void Return(World& world, std::size_t call) {
    Facts& facts = world.facts;
    facts.phases[call] = Phase::kOver;
    if (call == kRival) return;
    const Revision created = world.bids[call].state().place.revision;
    facts.returned = std::max(facts.returned, created);
    facts.reacquired = facts.reacquired || facts.after_unlock[call];
  }

  void Leave(World& world, std::size_t call) {
    world.facts.phases[call] = Phase::kOver;
    const Kv before = world.store.Get(kKey);
    if (const std::optional<StepRequest> withdrawal = world.bids[call].Withdrawal()) {
      world.store.Serve(*withdrawal);
    } else if (scenario_.withdraws_always && before.mod == world.bids[call].state().written) {
      world.store.Apply(mvcc::DeleteOp{mvcc::KeyRange::FromWire(kKey, "")});
    }
    if (before.create == world.store.Get(kKey).create) return;
    Require(before.create != world.facts.returned, world, "a returned key was withdrawn");
    const Bid::State& other = world.bids[1 - call].state();
    Require(world.facts.phases[1 - call] != Phase::kOpen || other.step != Bid::Step::kWon ||
                other.place.revision != before.create,
            world, "a key was withdrawn that is about to be returned");
  }

  void ExpandUnlock(const World& world) {
    const Phase phase = world.facts.unlock;
    if (phase == Phase::kUnsent && scenario_.unlocks && world.facts.returned != 0) {
      Try(world, "Unlock begins", [](World& next) { next.facts.unlock = Phase::kOpen; });
    }
    if (phase == Phase::kOpen) {
      Try(world, "Unlock is canceled", [](World& next) { next.facts.unlock = Phase::kLeft; });
    }
    if (phase != Phase::kOpen && phase != Phase::kLeft) return;
    Try(world, "Unlock takes a step", [&](World& next) {
      const Revision before = next.store.Get(kKey).create;
      const std::optional<std::string> response = next.store.Serve(next.release.request());
      Require(response && next.release.Take(*response).ok(), next, "Unlock has failed");
      const Revision after = next.store.Get(kKey).create;
      Require(!next.facts.reacquired || before == after, next,
              "a late Unlock has deleted the key of a later call");
      const bool done = next.release.state().step == Release::Step::kDone;
      Require(!done || after == 0 || after != next.release.state().created, next,
              "Unlock has left its key");
      if (done || phase == Phase::kLeft) next.facts.unlock = Phase::kOver;
    });
  }

  void ExpandOthers(const World& world) {
    const Facts& facts = world.facts;
    if (world.stray) {
      Try(world, "the write that timed out is applied", [&](World& next) {
        Serve(next, std::exchange(next.facts.stray_of, 0), world.stray->request());
        next.stray.reset();
      });
    }
    if (facts.phases[kRival] == Phase::kOver) {
      Try(world, "rival unlocks", [](World& next) {
        next.store.Apply(mvcc::DeleteOp{mvcc::KeyRange::FromWire(kRivalKey, "")});
      });
    }
    if (scenario_.lease_ends) {
      Try(world, "the lease ends",
          [](World& next) { next.store.Apply(mvcc::LeaseRevokeOp{kLease}); });
    }
    const bool leads = facts.returned != 0 && facts.returned == world.store.Get(kKey).create;
    if (!scenario_.proclaims || facts.proclaimed || !leads) return;
    Try(world, "Proclaim", [](World& next) {
      next.store.Apply(mvcc::PutOp{kKey, kProclaimed, kLease});
      next.facts.proclaimed = true;
      for (std::size_t call = 0; call < kRival; ++call) {
        next.facts.before_proclamation[call] =
            next.facts.phases[call] > Phase::kOpen || next.bids[call].state().place.revision != 0;
      }
    });
  }

  // A key may stay behind only in doubt: after a timeout, or if two calls met at the queue's head.
  void CheckNothingIsLeftBehind(const World& world) {
    const Facts& facts = world.facts;
    if (facts.phases[0] != Phase::kOver || facts.returned != 0 || facts.timed_out) return;
    const bool alone = facts.phases[1] == Phase::kUnsent;
    if (!alone && (facts.phases[1] != Phase::kOver || facts.was_oldest)) return;
    Require(world.store.Get(kKey).create == 0, world, "a waiter has left its key behind");
  }

  const Scenario scenario_;
  std::deque<World> queue_;
  std::set<Key> seen_;
  std::string violation_;
};

void ExpectNoViolation(const Scenario& scenario) {
  Explorer explorer(scenario);
  EXPECT_EQ(explorer.Run(), "");
  EXPECT_GT(explorer.states(), 1000U);
  testing::Test::RecordProperty("states", static_cast<int>(explorer.states()));
}

TEST(LockInterleavings, TwoLocksWithALateUnlock) {
  ExpectNoViolation({.values = {}, .unlocks = true});
}

TEST(LockInterleavings, TwoLocksWithALateWrite) {
  ExpectNoViolation({.values = {}, .times_out = true});
}

TEST(LockInterleavings, TwoLocksWhoseLeaseEnds) {
  ExpectNoViolation({.values = {}, .lease_ends = true});
}

TEST(LockInterleavings, ARepeatedCampaignWithAProclamationAndALateWrite) {
  ExpectNoViolation({.values = {"a", "a"}, .proclaims = true, .times_out = true});
}

TEST(LockInterleavings, CampaignsWithDifferentValuesAndAProclamation) {
  ExpectNoViolation({.values = {"a", "b"}, .proclaims = true});
}

TEST(LockInterleavings, FindsACallThatWithdrawsAHeldKey) {
  const std::string violation = Explorer({.values = {}, .withdraws_always = true}).Run();
  EXPECT_NE(violation.find("withdrawn"), std::string::npos) << violation;
}

// Takes steps until the bid waits or has won.
void Drive(Bid& bid, Store& store) {
  while (bid.state().step != Bid::Step::kWait && bid.state().step != Bid::Step::kWon) {
    ASSERT_TRUE(bid.Take(store.Serve(bid.request()).value_or("")).ok());
  }
}

TEST(Bid, WritesOnceUnlessItsKeyExists) {
  Store store;
  Bid rival("n", kRivalLease, std::nullopt);
  Bid waiter("n", kLease, "a");
  Drive(rival, store);
  Drive(waiter, store);
  store.Apply(mvcc::DeleteOp{mvcc::KeyRange::FromWire(kRivalKey, "")});
  waiter.Wake();
  Drive(waiter, store);
  EXPECT_EQ(waiter.state().step, Bid::Step::kWon);
  EXPECT_EQ(store.Get(kKey), (Kv{kKey, "a", 3, 3, 1, kLease}));
}

TEST(Bid, ARepeatedCampaignSetsItsValueAndALockKeepsIt) {
  Store store;
  for (Bid bid : {Bid("n", kLease, "a"), Bid("n", kLease, "b"), Bid("n", kLease, std::nullopt)}) {
    Drive(bid, store);
  }
  EXPECT_EQ(store.Get(kKey), (Kv{kKey, "b", 2, 4, 3, kLease}));
}

// Returns the number of requests. The holder puts its key after each of the first `puts`.
int Drive(Release release, Store& store, int puts) {
  int requests = 0;
  for (; release.state().step != Release::Step::kDone && requests < 10; ++requests) {
    const StepRequest request = release.request();
    EXPECT_FALSE(OnlyReads(request.method, request.bytes)) << "it would wait for the local store";
    EXPECT_TRUE(release.Take(store.Serve(request).value_or("")).ok());
    if (requests < puts && store.Holds(kKey)) store.Apply(mvcc::PutOp{kKey, kProclaimed, kLease});
  }
  return requests;
}

TEST(Release, TakesAtMostThreeWritesBesideTheHoldersPuts) {
  for (const bool resigns : {false, true}) {
    for (const int puts : {0, 1, 10}) {
      Store store;
      store.Apply(mvcc::PutOp{kKey, "", kLease});
      const auto created = resigns ? std::optional(store.revision()) : std::nullopt;
      EXPECT_EQ(Drive(Release(kKey, created), store, puts), puts == 0 ? 2 : 3);
      EXPECT_FALSE(store.Holds(kKey));
      EXPECT_EQ(Drive(Release(kKey, created), store, 0), 1);
    }
  }
}

TEST(Release, SparesAKeyThatWasCreatedAgain) {
  for (int steps = 0; steps < 3; ++steps) {
    Store store;
    store.Apply(mvcc::PutOp{kKey, "", kLease});
    Release resign(kKey, store.revision());
    for (int i = 0; i < steps; ++i) {
      ASSERT_TRUE(resign.Take(store.Serve(resign.request()).value_or("")).ok());
      store.Apply(mvcc::PutOp{kKey, kProclaimed, kLease});
    }
    store.Apply(mvcc::DeleteOp{mvcc::KeyRange::FromWire(kKey, "")});
    store.Apply(mvcc::PutOp{kKey, "", kLease});
    EXPECT_EQ(Drive(resign, store, 0), 1);
    EXPECT_TRUE(store.Holds(kKey));
  }
}

TEST(Bid, ALateFirstCallLeavesAWaitingRetryAlone) {
  Store store;
  Bid rival("n", kRivalLease, std::nullopt);
  Bid retry("n", kLease, std::nullopt);
  Bid late = retry;
  Drive(rival, store);
  Drive(retry, store);
  ASSERT_TRUE(late.Take(store.Serve(late.request()).value_or("")).ok());
  EXPECT_FALSE(late.Withdrawal().has_value());
  EXPECT_EQ(store.Get(kKey).version, 1);
}

}  // namespace
}  // namespace coppice::api
