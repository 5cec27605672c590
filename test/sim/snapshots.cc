#include "test/sim/snapshots.h"

#include <iterator>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "test/sim/machine.h"
#include "test/sim/world.h"

namespace coppice::sim {
namespace {

constexpr Micros kSoon = 3 * kSecond;
constexpr FaultKind kKinds[] = {FaultKind::kKill, FaultKind::kPowerLoss, FaultKind::kReset,
                                FaultKind::kDiskFull, FaultKind::kDieInDisk};

}  // namespace

Snapshots::Snapshots(World& world) : world_(world), rng_(world.plan().seed, 0x5a9500) {}

Snapshots::~Snapshots() {
  *alive_ = false;
}

void Snapshots::Turned(Machine& machine) {
  const node::CatchUp& catch_up = machine.tier_of_store()->catch_up();
  const bool fetching = catch_up.fetcher().busy();
  if (!fetching && catch_up.moved() == 0) return;
  Seen& seen = seen_[machine.host()];
  if (!std::exchange(seen.fetching, fetching) && fetching && faults_) {
    DisturbLater(machine);
  }
  if (catch_up.moved() == seen.taken) return CheckMembers(machine, seen);
  const Time now = world_.scheduler().now();
  if (seen.taken_at != 0 && now - seen.taken_at < kSoon) {
    world_.coverage().Add("snapshots-soon-after-another");
  }
  seen.taken = catch_up.moved();
  seen.taken_at = now;
  seen.through = machine.tier_of_store()->core().applied();
}

// With the state a voter has taken over by whose votes it counts, unless its log has others by now.
void Snapshots::CheckMembers(Machine& machine, Seen& seen) {
  if (machine.voter() == nullptr || seen.through == Index()) return;
  const raft::Core& core = machine.voter()->driver().core();
  if (core.configuration_index() < seen.through) return;  // the core has yet to hear of it
  const replica::Membership& known = *machine.tier_of_store()->facts().membership;
  replica::Membership counted;
  const bool same =
      replica::DecodeMembership(core.configuration().members, counted) && counted == known;
  if (core.configuration_index() == seen.through && !known.members.empty() && !same) {
    world_.Violated("Members", machine.name() + " took over a state, and not whose votes count");
  }
  seen.through = Index();
}

// Most of them, where the plan has such faults at all.
void Snapshots::DisturbLater(Machine& machine) {
  std::vector<FaultKind> kinds;
  for (const FaultKind kind : kKinds) {
    if (world_.plan().Has(kind)) kinds.push_back(kind);
  }
  if (kinds.empty() || rng_.Chance(0.3)) return;
  // Each part takes a question and an answer.
  const Micros wait = rng_.Between(0, 20 * (world_.plan().latency + kMillisecond));
  const FaultKind kind = kinds[rng_.Below(kinds.size())];
  world_.scheduler().After(wait, [this, &machine, kind, alive = alive_] {
    if (*alive) Disturb(machine, kind);
  });
}

void Snapshots::Disturb(Machine& machine, FaultKind kind) {
  node::StoreTier* const tier = machine.tier_of_store();
  if (!faults_ || tier == nullptr || !tier->catch_up().busy()) return;
  switch (kind) {
    case FaultKind::kReset:
      world_.network().Reset([&machine](HostId a, HostId b, std::uint64_t /*flow*/) {
        return a == machine.host() || b == machine.host();
      });
      return;
    case FaultKind::kDiskFull:
      machine.SetStoreFailure(
          MakeStatus(StatusCode::kResourceExhausted, "No space left on device"));
      return world_.scheduler().After(rng_.Between(1, 3 * kSecond), [&machine, alive = alive_] {
        if (*alive) machine.SetStoreFailure(OkStatus());
      });
    case FaultKind::kDieInDisk: {
      // One after the other: compilers evaluate arguments in different orders.
      const std::uint64_t operation = rng_.Below(12) + 1;
      return machine.disk().DieAt(operation, rng_.Chance(0.6));
    }
    default:
      return KillSource(machine, kind == FaultKind::kPowerLoss);
  }
}

void Snapshots::KillSource(Machine& machine, bool power_loss) {
  const std::string source = machine.tier_of_store()->catch_up().fetcher().source();
  for (std::size_t i = 0; i < world_.machines(); ++i) {
    Machine& other = world_.machine(i);
    if (!other.up() || (other.name() != source && Machine::SecondName(other.name()) != source)) {
      continue;
    }
    world_.Kill(other, power_loss, rng_);
    const Micros down = rng_.Between(50 * kMillisecond, 4 * kSecond);
    // A fetcher gives up a source that refuses a connection. Only one that misses the outage
    // resumes at the new process, which does not have its snapshot.
    if (world_.plan().Has(FaultKind::kPause) && rng_.Chance(0.5)) {
      machine.Pause(down + 500 * kMillisecond);
    }
    return world_.StartLater(other, down);
  }
}

void Snapshots::Ending(Machine& machine) {
  const node::CatchUp& catch_up = machine.tier_of_store()->catch_up();
  const auto add = [this](std::string_view line, int count) {
    world_.coverage().Add(line, static_cast<std::uint64_t>(count));
  };
  const node::StateFetcher::Counts& counts = catch_up.fetcher().counts();
  const bool votes = machine.voter() != nullptr;
  add(votes ? "snapshots-taken-by-voters" : "snapshots-taken-by-learners", catch_up.moved());
  add("snapshots-resumed", counts.resumed);
  add("snapshots-of-files", counts.as_files);
  world_.coverage().Add("spooled-entries-replayed", catch_up.replayed());
  add("snapshots-whose-source-was-lost", counts.sources_lost);
  add("snapshots-stopped-by-a-full-disk", counts.disks_full);
  Seen& seen = seen_[machine.host()];
  seen.fetching = false;
  seen.through = Index();
  seen.taken = 0;
  if (votes) seen.log_began = machine.voter()->driver().wal().first_index();
}

// Between two processes nothing drops entries but a start that finds the log of an older state.
void Snapshots::Started(Machine& machine) {
  const Seen& seen = seen_[machine.host()];
  if (seen.log_began != Index() && machine.voter()->recovered().first_index > seen.log_began) {
    world_.coverage().Add("snapshots-completed-at-a-start");
  }
}

}  // namespace coppice::sim
