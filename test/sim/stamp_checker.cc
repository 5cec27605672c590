#include "test/sim/stamp_checker.h"

#include <fmt/format.h>

#include <iterator>
#include <utility>

#include "common/base/coding.h"
#include "common/mvcc/stamps/stamp_reader.h"
#include "test/check/oracle.h"
#include "test/sim/world.h"

namespace coppice::sim {
namespace {

constexpr std::uint64_t kStreamStamps = 0x57a3b;
constexpr Micros kWrongClockError = 3600 * kSecond;

}  // namespace

StampChecker::StampChecker(World& world, ClientWorld& client)
    : world_(world), client_(client), rng_(world.plan().seed, kStreamStamps) {}

void StampChecker::Start() {
  const auto voters = static_cast<std::uint64_t>(world_.plan().voters);
  wrong_clock_ = voters >= 3 && rng_.Chance(0.5);
  if (wrong_clock_) {
    const Micros error = rng_.Chance(0.5) ? kWrongClockError : -kWrongClockError;
    world_.machine(rng_.Below(voters)).clock().SetWallError(error);
  }
  client_.After(kSecond, [this] { Ask(); });
}

void StampChecker::Ask() {
  if (stopped_) return;
  asked_ = MachineClock::WallAt(client_.TrueNow()) + rng_.Between(-kSecond, kSecond / 4);
  if (!answers_.empty() && rng_.Chance(0.5)) {
    const std::uint64_t back = rng_.Below(std::min<std::size_t>(answers_.size(), 4));
    asked_ = std::next(answers_.rbegin(), static_cast<std::ptrdiff_t>(back))->first;
  }
  CallOptions options;
  options.path = "/coppice.Admin/RevisionAt";
  options.timeout = 3 * kSecond;
  std::string request;
  PutIntField(request, 1, static_cast<std::uint64_t>(asked_));
  call_ = client_.Open(static_cast<int>(rng_.Below(client_.endpoints().size())), options, *this);
  call_->Send(std::move(request));
  call_->HalfClose();
}

void StampChecker::OnMessage(std::string_view message) {
  const auto revision = static_cast<Revision>(VarintFieldOf(message, 1));
  const auto [known, added] = answers_.emplace(asked_, revision);
  world_.coverage().Add(added ? "times-resolved" : "times-resolved-again");
  if (known->second == revision) return;
  world_.Violated("stamp-answer", fmt::format("time {} was at revision {}, and is now at {}",
                                              asked_, known->second, revision));
}

void StampChecker::OnEnd(const CallEnd& end) {
  if (MessageOf(end.status).ends_with("compacted")) world_.coverage().Add("times-compacted");
  client_.After(rng_.Between(200 * kMillisecond, 2 * kSecond), [this] { Ask(); });
}

// A voter that is left alone has no other clock to go by. A jump or drift of the leader's monotonic
// clock ages its readings of the others.
void StampChecker::CheckTime(const mvcc::StampTime& time, Time committed_at) {
  world_.coverage().Add("stamps-clamped", time.clamped ? 1 : 0);
  if (wrong_clock_ && world_.log().members_changed()) return;
  world_.coverage().Add("stamps-despite-a-wrong-clock", wrong_clock_ ? 1 : 0);
  const Micros ahead = time.time - MachineClock::WallAt(committed_at);
  const Micros ahead_max = world_.plan().Has(FaultKind::kClockJump)
                               ? voter::VoterClocks::kReadingLife + kSecond
                               : kSecond;
  if (ahead <= ahead_max && (time.clamped || ahead > -kWrongClockError / 2)) return;
  world_.Violated("stamp-time", fmt::format("a stamp is {} us after its commit", ahead));
}

StampChecker::Stamps StampChecker::StampsOfLog() {
  const std::vector<EntryPtr>& log = world_.log().entries();
  std::map<Index, mvcc::Stamp> by_index;
  Micros newest = 0;
  for (std::size_t i = 0; i < log.size(); ++i) {
    mvcc::StampEntry entry;
    if (!mvcc::IsStampEntry(*log[i])) continue;
    COPPICE_CHECK(mvcc::DecodeStampEntry(log[i]->payload(), entry));
    if (entry.time.time < std::exchange(newest, entry.time.time)) {
      world_.Violated("stamp-time", fmt::format("the time falls at entry {}", i + 1));
    }
    CheckTime(entry.time, world_.log().committed_at()[i]);
    for (std::size_t n = 0; n < entry.sources.size() && i + 1 + n < log.size(); ++n) {
      const Entry& write = *log[i + 1 + n];
      if (write.term() != log[i]->term() || entry.sources[n].empty()) continue;
      mvcc::Command command;
      mvcc::Actor actor;
      if (write.kind() != RecordKind::kCommand ||
          !mvcc::DecodeCommand(write.payload(), command, &actor)) {
        world_.Violated("stamp-wrong", fmt::format("entry {} is stamped, but no write", i + 2 + n));
      }
      by_index[write.index()] = {0, newest, entry.time.clamped, std::string(entry.sources[n]),
                                 actor.user};
    }
  }
  Stamps stamps;
  const auto oracle = loadgen::Oracle::Replay(log);
  if (!oracle.ok()) return stamps;  // the clients' checks report it
  for (const loadgen::Oracle::Mutation& mutation : oracle->mutations()) {
    if (!mutation.changed()) continue;
    mvcc::Stamp& stamp = stamps[mutation.after] = by_index[mutation.index];
    if (stamp.time != 0) stamp.revision = mutation.after;
    if (stamp.time == 0 && world_.plan().Faultless()) {
      world_.Violated("stamp-wrong", fmt::format("revision {} has no stamp", mutation.after));
    }
  }
  return stamps;
}

void StampChecker::CheckStore(Machine& machine, const Stamps& logged) {
  mvcc::Store& store = machine.tier_of_store()->core().store();
  const mvcc::ReadView& view = store.View(0);
  StatusOr<mvcc::StampReader> reader = mvcc::StampReader::Open(view);
  for (auto at = logged.lower_bound(view.compact_revision);
       at != logged.end() && at->first <= view.revision; ++at) {
    const StatusOr<mvcc::Stamp> found = reader.ok() ? reader->From(at->first) : reader.status();
    if (!found.ok() || (found->revision == at->first ? *found : mvcc::Stamp()) != at->second) {
      world_.Violated("stamp-wrong",
                      fmt::format("{} has another stamp for revision {} than the log",
                                  machine.name(), at->first));
      break;
    }
    world_.coverage().Add("stamps-compared");
  }
  store.Quiesce(0, true);
}

void StampChecker::Check() {
  const Stamps logged = StampsOfLog();
  for (std::size_t i = 0; i < world_.machines(); ++i) {
    Machine& machine = world_.machine(i);
    if (machine.tier_of_store() != nullptr && machine.expected()) CheckStore(machine, logged);
  }
  for (const auto& [time, answer] : answers_) {
    for (const auto& [revision, stamp] : logged) {
      if (stamp.time == 0 || (stamp.time <= time) == (revision <= answer)) continue;
      return world_.Violated("stamp-answer",
                             fmt::format("time {} was at revision {}, but revision {} has time {}",
                                         time, answer, revision, stamp.time));
    }
  }
}

}  // namespace coppice::sim
