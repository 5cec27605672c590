#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/memory_engine.h"
#include "common/node/core/replica_core.h"
#include "common/process/host.h"

namespace coppice::node {

struct ManualClock final : Clock {
  Time Now() const override { return now; }
  std::int64_t UnixMicros() const override { return 0; }
  Time now = kSecond;
};

// A machine of which the replica core takes its loop, its time, and threads: a flush is done at
// once, what a worker does when the test says so.
struct TestHost final : process::Host {
  struct Done final : Background {};
  struct TestWorker final : Worker {
    TestWorker(TestHost& the_host, std::string its_name)
        : host(the_host), name(std::move(its_name)) {}
    void Run(std::function<void()> work, std::function<void()> done) override {
      if (host.queues_jobs) return host.jobs[name].push_back({std::move(work), std::move(done)});
      EXPECT_EQ(host.work, nullptr) << "one at a time";
      host.work = std::move(work);
      host.done = std::move(done);
    }
    TestHost& host;
    std::string name;
  };
  const Clock& clock() override { return time; }
  std::uint64_t RandomId() override { return 1; }
  int ThreadsFor(int /*threads*/) override { return 1; }
  std::unique_ptr<io::Loop> MakeLoop(const std::string& name) override {
    return std::make_unique<io::Loop>(name, time);
  }
  std::unique_ptr<io::Transport> MakeTransport(io::Loop& /*loop*/,
                                               const io::TransportOptions& /*options*/,
                                               io::Accept /*accept*/) override {
    return nullptr;
  }
  std::unique_ptr<io::Listener> MakeListener(io::Loop& /*loop*/,
                                             const io::TransportOptions& /*options*/,
                                             io::Listener::Choose /*choose*/) override {
    return nullptr;
  }
  std::unique_ptr<Background> Run(std::function<void()> work) override {
    work();
    return std::make_unique<Done>();
  }
  std::unique_ptr<Worker> MakeWorker(io::Loop& /*loop*/, const std::string& name,
                                     Urgency /*urgency*/) override {
    return std::make_unique<TestWorker>(*this, name);
  }
  void EndProcess(int code) override { ended_with = code; }
  std::function<void()> work;
  std::function<void()> done;
  bool queues_jobs = false;  // by the worker's name, instead of the two above
  std::map<std::string, std::deque<std::pair<std::function<void()>, std::function<void()>>>> jobs;
  ManualClock time;
  int ended_with = 0;
};

// Gives out what the test commits, and keeps it as a voter does.
struct TestLog final : Log {
  void Step(Time /*now*/, Input input, Output& output) override {
    ++steps;
    for (const auto& round : input.rounds) rounds.push_back(round.id);
    output.committed = std::exchange(committed, {});
    output.rounds = std::exchange(answers, {});
  }
  bool HasWork() const override { return !committed.empty() || !answers.empty(); }
  Time NextDeadline() const override { return kNever; }
  Standing standing() const override { return {NodeId(1), Term(1), Index(entries.size()), false}; }
  bool HasWay() const override { return false; }
  replica::Registration Own() const override { return {}; }
  void Applied(std::span<const EntryPtr> done, mvcc::ApplyOutput& out) override {
    EXPECT_EQ(out.applied, done.back()->index());
    for (const EntryPtr& entry : done) applied.push_back(entry->index().value());
  }
  Index first_index() const override { return Index(keeps_entries ? 1 : 0); }
  StatusOr<std::vector<EntryPtr>> Read(Index from, Index to, std::size_t bytes_max) const override {
    ++reads;
    if (!failure.ok()) return failure;
    std::vector<EntryPtr> found;
    std::size_t bytes = 0;
    for (std::uint64_t i = from.value(); i <= to.value(); ++i) {
      bytes += entries[i - 1]->record().size();
      if (!found.empty() && bytes > bytes_max) break;
      found.push_back(entries[i - 1]);
    }
    return found;
  }
  void TrimCache(std::size_t bytes_max) override { trimmed_to = bytes_max; }
  void Commit(const mvcc::Command& command) {
    entries.push_back(Entry::Make(Term(1), Index(entries.size() + 1), RecordKind::kCommand,
                                  mvcc::EncodeCommand(command)));
    committed.push_back(entries.back());
  }

  std::vector<EntryPtr> entries;
  std::vector<EntryPtr> committed;  // to be given out
  std::vector<replica::ReadGate::Input> answers;
  std::vector<std::uint64_t> rounds;
  std::vector<std::uint64_t> applied;
  bool keeps_entries = true;  // false: like a learner
  Status failure;
  mutable int reads = 0;
  int steps = 0;
  std::optional<std::size_t> trimmed_to;
};

struct NoIo final : IoPort {
  static constexpr std::uint64_t kErase = 1;  // the token of AwaitErased
  void ServeAsked(int /*slot*/) override {}
  void ViewPublished(Revision /*revision*/,
                     const std::vector<mvcc::EventBatchPtr>& /*events*/) override {}
  void WritesDone(std::vector<WriteOutcome> /*outcomes*/) override {}
  void Complete(const std::vector<CoreReply>& replies) override {
    for (const CoreReply& reply : replies) {
      ++(CallOf(reply).token == kErase ? erased : defragmented);
    }
  }
  void FactsChanged(const FactsPtr& /*facts*/) override {}
  int erased = 0;
  int defragmented = 0;
};

// Counts what is tried; else memory.
class CountingEngine final : public mvcc::KvEngine {
 public:
  CountingEngine(std::shared_ptr<mvcc::MemoryDisk> disk, int& writes, std::size_t& largest)
      : rows_(std::move(disk)), writes_(writes), largest_(largest) {}
  Status Apply(std::span<const Write> batch) override {
    ++writes_;
    largest_ = std::max(largest_, batch.size());
    return rows_.Apply(batch);
  }
  bool Stalled() const override { return rows_.Stalled(); }
  Status Get(Family family, std::string_view key, std::string& value) const override {
    return rows_.Get(family, key, value);
  }
  Status Scan(Family family, std::string_view begin, std::string_view end,
              const std::function<bool(std::string_view, std::string_view)>& visit) const override {
    return rows_.Scan(family, begin, end, visit);
  }
  std::unique_ptr<mvcc::KvSnapshot> TakeSnapshot() const override { return rows_.TakeSnapshot(); }
  Status Flush() override { return rows_.Flush(); }
  Status Defragment() override { return rows_.Defragment(); }
  void StopCompacting() override {}
  std::uint64_t DiskBytes() const override { return 0; }

 private:
  mvcc::MemoryEngine rows_;
  int& writes_;
  std::size_t& largest_;
};

class ReplicaCoreTest : public testing::Test {
 protected:
  explicit ReplicaCoreTest(std::size_t waiting_bytes_max = 64U << 20,
                           std::size_t window_bytes = 1U << 20,
                           process::RulesFloor* floor = nullptr, std::size_t pipeline_entries = 0,
                           process::ServedMark* mark = nullptr) {
    host_.queues_jobs = pipeline_entries != 0;
    store_ = *mvcc::Store::Open(std::make_unique<CountingEngine>(disk_, writes_, largest_write_),
                                {.write_behind = pipeline_entries != 0});
    ReplicaCore::Options options;
    options.apply.pipeline_entries = pipeline_entries;
    options.self = NodeId(1);
    options.judge_contact = [](const ContactEvidence&) { return Contact{.has_leader = true}; };
    options.apply.waiting_bytes_max = waiting_bytes_max;
    options.apply.stall_max = kSecond;
    options.apply.keys_max = 40;
    options.apply.floor = floor;
    options.apply.mark = mark;
    options.gate.refresh_interval = 0;
    options.tail.reads_wal = true;
    options.tail.window_bytes = window_bytes;
    core_.emplace(runtime_, *store_, options);
    core_->SetLog(log_);
    core_->AddIo(&io_);
    runtime_.core().Post([this] { core_->Start(); });
    Turn();
    writes_ = 0;
  }

  // One turn of the loop, in which `input` comes.
  void Turn(const std::function<void()>& input = [] {}) {
    runtime_.core().DriveWake();
    runtime_.core().DriveTurn(input);
  }
  // Time passes, and the loop turns when a timer is due.
  void Pass(Micros time) {
    const Time until = host_.time.now + time;
    while (runtime_.core().HasWork() || runtime_.core().NextTimer() <= until) {
      if (!runtime_.core().HasWork()) {
        host_.time.now = std::max(host_.time.now, runtime_.core().NextTimer());
      }
      Turn();
    }
    host_.time.now = until;
  }
  // The next `count` puts are committed, each of its own and of `bytes`.
  void Commit(int count, std::size_t bytes = 10) {
    std::vector<mvcc::Command> commands;
    for (int i = 0; i < count; ++i) {
      commands.emplace_back(mvcc::PutOp{.key = "key", .value = std::string(bytes, 'v')});
    }
    Commit(commands);
  }
  void Commit(const std::vector<mvcc::Command>& commands) {
    for (const mvcc::Command& command : commands) log_.Commit(command);
    Turn([&] { core_->turns().Now(); });
  }
  // 100 keys, and a delete of them all: the worker has it, and the loop goes on.
  void CommitLarge() {
    std::vector<mvcc::Command> commands;
    for (int i = 100; i < 200; ++i) commands.emplace_back(mvcc::PutOp{.key = std::to_string(i)});
    Commit(commands);
    commands.clear();
    commands.emplace_back(mvcc::DeleteOp{.range = mvcc::KeyRange::FromWire("1", "2")});
    Commit(commands);
    ASSERT_NE(host_.work, nullptr);
  }
  void Work() { std::exchange(host_.work, nullptr)(); }
  void Finish() { Turn(std::exchange(host_.done, nullptr)); }
  void CommitCompaction(Revision revision) {
    log_.Commit(mvcc::CompactOp{revision});
    Turn([&] { core_->turns().Now(); });
    store_->Quiesce(0, true);
  }
  int Rows() const {
    int rows = 0;
    EXPECT_TRUE(
        store_->engine()
            ->Scan(mvcc::KvEngine::Family::kRev, "", "", [&rows](auto, auto) { return ++rows > 0; })
            .ok());
    return rows;
  }
  bool Stuck() const { return core_->applier().stuck(); }
  bool Behind() const { return core_->applier().overflow_bytes() > 0; }
  // What happens to the gate's rounds.
  void Answer(const replica::ReadGate::Input& input) {
    log_.answers.push_back(input);
    Turn([&] { core_->turns().Now(); });
  }
  void Fail(StatusCode code) { disk_->SetFailure(MakeStatus(code, "as the test says")); }
  void Mend() { disk_->SetFailure(OkStatus()); }
  Time FreshAsOf() {
    const Time fresh = store_->View(0).fresh_as_of;
    store_->Quiesce(0, true);
    return fresh;
  }
  Revision ViewRevision() {
    const Revision revision = store_->View(0).revision;
    store_->Quiesce(0, true);
    return revision;
  }

  TestHost host_;
  process::Runtime runtime_{host_, {1, true}};
  std::shared_ptr<mvcc::MemoryDisk> disk_ = std::make_shared<mvcc::MemoryDisk>();
  int writes_ = 0;
  std::size_t largest_write_ = 0;
  std::unique_ptr<mvcc::Store> store_;
  NoIo io_;
  TestLog log_;
  std::optional<ReplicaCore> core_;
};

}  // namespace coppice::node
