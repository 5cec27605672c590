// Two learners archive for minutes to a target that loses, delays, refuses and damages objects,
// with wrong clocks and restarts. The simulator's own runs are too short for a learner to look for
// lost objects, and treat all damage as a violation.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "common/archive/restore.h"
#include "common/archive/targets/directory.h"
#include "common/io/testing/memory_disk.h"
#include "common/node/testing/memory_files.h"
#include "test/sim/archive/unreliable_target.h"
#include "test/sim/quiet_cluster.h"

namespace coppice::sim {
namespace {

using archive::Kind;
using archive::Name;

constexpr Micros kWriteEvery = 500 * kMillisecond;
constexpr Micros kWriteTakes = 100 * kMillisecond;  // at most
constexpr Micros kNoticedWithin = 60 * kSecond;
constexpr Micros kRepairedWithin = 400 * kSecond;  // the longest pause before a base, and a listing
constexpr Micros kCurrentAge = 3 * kSecond;
constexpr Micros kRetained = 40 * kSecond;
constexpr Micros kWrongBy = kSecond * 3600 * 24 * 40;

class ArchiveRun {
 public:
  explicit ArchiveRun(std::uint64_t seed) : rng_(seed) {
    COPPICE_CHECK(disk_.CreateDirectories("archive").ok());
    for (const char* const name : {"l1", "l2"}) {
      Machine& machine = cluster_.machine(name);
      const auto target =
          std::make_shared<UnreliableTarget>(store_, machine.clock(), Rng(rng_.Next()));
      target->before_delete = [this](const Name& object) { CheckDelete(object); };
      learner::ArchiveOptions& options = machine.archive_options;
      options.open_target = [target] { return target; };
      options.interval = rng_.Between(50 * kMillisecond, kSecond);
      if (rng_.Chance(0.4)) options.base_interval = rng_.Between(10 * kSecond, 30 * kSecond);
      options.retention = kRetained;
      options.bases_min = rng_.Between(1, 3);
      options.part_bytes = 32U << 10;
      options.stop_wait = 0;
      learners_.push_back({machine, target});
    }
  }

  void Run() {
    cluster_.Start();
    for (int round = 0; round < 2 && !testing::Test::HasFailure(); ++round) {
      Disturb();
      // The age may count from the end of a start that the last fault began.
      Write(kNoticedWithin + 2 * kSecond);
      for (Archiving& learner : learners_) CheckAge(learner);
      CheckExports();
      Repair();
    }
    for (Archiving& learner : learners_) CheckCleanStop(learner);
  }

 private:
  struct Archiving {
    Machine& machine;
    std::shared_ptr<UnreliableTarget> target;
    bool corrupt = false;  // one of its objects, which only `verify` can find
  };

  void Write(Micros time) {
    for (const Time until = cluster_.now() + time; cluster_.now() < until;) {
      sent_.push_back(cluster_.now());
      cluster_.Write("v1", kWriteEvery, kWriteEvery);
    }
  }
  // Of the last write that was sent by then.
  Revision RevisionAt(Time time) const {
    return 1 + (std::ranges::upper_bound(sent_, time) - sent_.begin());
  }
  std::vector<Name> Names(Kind kind, const std::string& learner) {
    std::vector<Name> names;
    const auto add = [&names](const Name& name) {
      names.push_back(name);
      return true;
    };
    COPPICE_CHECK(store_.List(archive::FolderOf(kind, learner), "", add).ok());
    return names;
  }
  static Micros AgeOf(Archiving& learner) {
    const double seconds =
        learner.machine.tier_of_store()->metrics().Gauge("coppice_archive_age_seconds");
    return static_cast<Micros>(seconds * kSecond);
  }

  // --- Faults.

  // Of the target's faults, only those that destroy nothing go on afterwards.
  void Disturb() {
    for (Archiving& learner : learners_) {
      const auto maybe = [this](double chance) { return rng_.Chance(0.4) ? chance : 0; };
      learner.target->faults = {.refuse = maybe(rng_.Chance(0.2) ? 1 : 0.2),
                                .lose_reply = maybe(0.1),
                                .postpone = maybe(0.1),
                                .drop = maybe(0.05),
                                .lists_fail = rng_.Chance(0.15),
                                .delay_max = rng_.Chance(0.4) ? 2 * kSecond : 0};
    }
    for (int i = 0; i < 4; ++i) {
      Write(rng_.Between(kSecond, 6 * kSecond));
      Harm(learners_[rng_.Below(learners_.size())]);
    }
    for (Archiving& learner : learners_) learner.target->faults.drop = 0;
  }

  void Harm(Archiving& learner) {
    Machine& machine = learner.machine;
    const std::uint64_t choice = rng_.Below(12);
    if (choice < 3) return Lose(machine.name(), choice);
    if (choice < 4) return Corrupt(learner);
    if (choice < 5) return LoseSegment(machine.name());
    if (choice < 7) return machine.clock().SetWallError(rng_.Between(-1, 1) * kWrongBy);
    if (choice < 8) {
      cluster_.machine("v1").clock().SetWallError(3600 * kSecond);
      stamps_ahead_ = true;
      Write(kWriteEvery);
      return cluster_.machine("v1").clock().SetWallError(0);
    }
    choice < 9 ? Stop(machine) : machine.Kill(/*power_loss=*/rng_.Chance(0.5), rng_);
    if (rng_.Chance(0.3)) machine.Wipe();
    Write(rng_.Between(0, 3 * kSecond));
    machine.Start();
  }

  // 0: the bases; 1: their parts; 2: all objects.
  void Lose(const std::string& learner, std::uint64_t what) {
    for (const Kind kind : {Kind::kBase, Kind::kPart, Kind::kSegment}) {
      if (what != 2 && what != static_cast<std::uint64_t>(kind)) continue;
      for (const Name& name : Names(kind, learner)) COPPICE_CHECK(store_.Delete(name).ok());
    }
  }

  void LoseSegment(const std::string& learner) {
    const std::vector<Name> names = Names(Kind::kSegment, learner);
    if (!names.empty()) COPPICE_CHECK(store_.Delete(names[rng_.Below(names.size())]).ok());
  }

  void Corrupt(Archiving& learner) {
    const auto names = Names(static_cast<Kind>(rng_.Below(3)), learner.machine.name());
    if (names.empty()) return;
    const Name& name = names[rng_.Below(names.size())];
    std::string bytes = store_.Get(name).value();
    bytes[rng_.Below(bytes.size())] ^= 1;
    COPPICE_CHECK(store_.Put(name, bytes).ok());
    learner.corrupt = true;
  }

  void Stop(Machine& machine) {
    machine.Stop();
    for (int i = 0; i < 300 && machine.up(); ++i) cluster_.Run(100 * kMillisecond);
    ASSERT_FALSE(machine.up());
  }

  // --- Checks.

  // Returns the revision, or 0 if the export is refused.
  Revision Export(const archive::History& history, const archive::Goal& goal) {
    const StatusOr<archive::Restoration> restored = archive::Restore(workspace_, history, goal);
    if (!restored.ok() || restored->replay == nullptr) return 0;
    const Revision revision = restored->replay->mark().revision;
    mvcc::HistoryHash exported;
    mvcc::HistoryHash real;
    restored->replay->store().HashKv({}, nullptr, exported);
    cluster_.machine("v1").tier_of_store()->core().store().HashKv({.revision = revision}, nullptr,
                                                                  real);
    EXPECT_EQ(exported.hash, real.hash) << "the export of revision " << revision << " is wrong";
    return revision;
  }

  Revision ExportLast(const std::string& learner) {
    const std::vector<archive::History> histories = archive::ReadHistories(store_, learner).value();
    // If the other learner's log is ahead and has lost its base, an export must name its end.
    const bool named = std::ranges::any_of(
        archive::FindLogsWithoutBase(store_).value(),
        [&learner](const auto& log) { return !log.end.chain.starts_with(learner + "/"); });
    Revision last = 0;
    for (const archive::History& history : histories) {
      last = std::max(last, Export(history, {.revision = named ? EndOf(history).revision : 0}));
    }
    return last;
  }

  void CheckAge(Archiving& learner) {
    const Micros age = AgeOf(learner);
    if (learner.corrupt || age >= kNoticedWithin) return;
    EXPECT_GE(ExportLast(learner.machine.name()), RevisionAt(cluster_.now() - age - kWriteTakes))
        << learner.machine.name() << " reports an age of " << age << " us";
  }

  void CheckExports() {
    const std::vector<archive::History> histories = archive::ReadHistories(store_).value();
    for (const archive::History& history : histories) {
      for (int i = 0; i < 4; ++i) {
        const Time time = rng_.Between(sent_.front(), cluster_.now() + 5 * kSecond);
        const Revision by_revision = Export(history, {.revision = RevisionAt(time)});
        EXPECT_TRUE(by_revision == 0 || by_revision == RevisionAt(time));
        const Revision by_time = Export(history, {.time = MachineClock::WallAt(time)});
        if (by_time == 0) continue;
        EXPECT_LE(time, cluster_.now()) << "a time that is still to come was exported";
        EXPECT_GE(by_time, RevisionAt(time - kWriteTakes)) << "the export at " << time;
        EXPECT_LE(by_time, RevisionAt(time + kWriteTakes)) << "the export at " << time;
      }
    }
  }

  // Another base must make the whole period restorable, by the true time, unless the stamps and the
  // learner's clock are both ahead.
  void CheckDelete(const Name& object) {
    if (object.kind != Kind::kBase) return;
    const Revision oldest = RevisionAt(cluster_.now() - kRetained + kWriteTakes);
    const auto replaces = [&](const Name& base) {
      return base != object && base.last >= object.last && base.revision <= oldest;
    };
    const std::string learner = object.chain.substr(0, object.chain.find('/'));
    const Micros error =
        cluster_.machine(learner).clock().UnixMicros() - MachineClock::WallAt(cluster_.now());
    if (stamps_ahead_ && error > kWrongBy / 2) return;
    EXPECT_TRUE(std::ranges::any_of(Names(Kind::kBase, learner), replaces))
        << "retention deletes " << object.ToString() << " too early";
  }

  void Repair() {
    for (Archiving& learner : learners_) learner.target->faults = {};
    const Time deadline = cluster_.now() + kRepairedWithin;
    for (Archiving& learner : learners_) {
      while (AgeOf(learner) > kCurrentAge && cluster_.now() < deadline) Write(kSecond);
      EXPECT_LE(AgeOf(learner), kCurrentAge) << learner.machine.name() << " has not recovered";
    }
  }

  void CheckCleanStop(Archiving& learner) {
    Write(kWriteEvery);
    Stop(learner.machine);
    if (learner.corrupt) return;
    EXPECT_EQ(ExportLast(learner.machine.name()), RevisionAt(cluster_.now()))
        << learner.machine.name() << " has stopped cleanly";
  }

  Rng rng_;
  io::MemoryDisk disk_;
  archive::DirectoryTarget store_{disk_, "archive"};
  const archive::Workspace workspace_{store_, node::MemoryStorage(disk_), "scratch"};
  QuietCluster cluster_{{.voters = 1, .learner_parents = {-1, -1}, .stops = true}};
  std::deque<Archiving> learners_;
  std::vector<Time> sent_;  // the writes, from revision 2 on
  bool stamps_ahead_ = false;
};

// COPPICE_SEEDS=from-to runs others, COPPICE_SEEDS=n just one.
TEST(ArchiveFaults, AnExportIsExactOrRefusedAndAHealthyArchiveRestores) {
  std::uint64_t from = 1;
  std::uint64_t to = 30;
  if (const char* seeds = std::getenv("COPPICE_SEEDS")) {
    char* end = nullptr;
    from = std::strtoull(seeds, &end, 10);
    to = *end == '-' ? std::strtoull(end + 1, nullptr, 10) : from;
  }
  for (std::uint64_t seed = from; seed <= to && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    ArchiveRun(seed).Run();
  }
}

}  // namespace
}  // namespace coppice::sim
