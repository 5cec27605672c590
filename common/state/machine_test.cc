#include "common/state/machine.h"

#include <gtest/gtest.h>

#include <memory>
#include <vector>

#include "common/auth/testing/test_rules.h"
#include "common/mvcc/memory_engine.h"
#include "common/mvcc/meta.h"
#include "common/mvcc_types/stamp_entry.h"
#include "common/replica/testing/leased_prefixes.h"
#include "voter/raft/types.h"

namespace coppice::state {
namespace {

class MachineTest : public testing::Test {
 protected:
  EntryPtr Make(RecordKind kind, const std::string& payload) {
    return Entry::Make(Term(1), Index(++last_), kind, payload);
  }
  EntryPtr Put(const std::string& key) {
    return Make(RecordKind::kCommand,
                mvcc::EncodeCommand(mvcc::PutOp{.key = key, .value = "value"}));
  }
  EntryPtr Join(std::uint64_t id) {
    replica::Registration learner;
    learner.id = NodeId(id);
    learner.name = "l" + std::to_string(id);
    return Make(RecordKind::kControl,
                replica::EncodeRegistryChange(replica::RegistryJoin{learner}));
  }
  Status Apply(const std::vector<EntryPtr>& entries, std::size_t rows_max = SIZE_MAX) {
    mvcc::ApplyInput input;
    input.entries = entries;
    input.rows_max = rows_max;
    out_ = {};
    return machine_.Apply(input, out_);
  }
  // Applies one command, and returns what its client is told.
  mvcc::Error Execute(const mvcc::Command& command, const mvcc::Actor& actor = {}) {
    EXPECT_TRUE(Apply({Make(RecordKind::kCommand, mvcc::EncodeCommand(command, actor))}).ok());
    machine_.Took(out_);
    return out_.store.results.at(0).second.error;
  }
  static mvcc::ReadLeaseOp AddPrefix(const std::string& prefix) { return {.prefix = prefix}; }
  // Checks the list in memory, and after a restart.
  void ExpectPrefixes(const std::vector<std::string>& prefixes) {
    EXPECT_EQ(*machine_.leased_prefixes(), *replica::ListOf(prefixes));
    Machine restarted(*store_);
    ASSERT_TRUE(restarted.Load().ok());
    EXPECT_EQ(*restarted.leased_prefixes(), *replica::ListOf(prefixes));
  }

  std::shared_ptr<mvcc::MemoryDisk> disk_ = std::make_shared<mvcc::MemoryDisk>();
  std::unique_ptr<mvcc::Store> store_ =
      *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(disk_), {});
  Machine machine_{*store_};
  Machine::Output out_;
  std::uint64_t last_ = 0;
};

TEST_F(MachineTest, AStampEntrySharesTheBatchOfItsWrites) {
  const std::vector entries{Make(RecordKind::kControl, mvcc::BeginStampEntry({1})), Put("a")};
  EXPECT_EQ(Machine::BatchSize(entries), 2U);
}

TEST_F(MachineTest, AnEntryThatChangesMoreThanKeysEndsItsBatch) {
  const std::vector<EntryPtr> entries = {Put("a"), Join(1), Put("b"),
                                         Make(RecordKind::kConfiguration, "c")};
  EXPECT_EQ(Machine::BatchSize(entries), 2U);
  EXPECT_EQ(Machine::BatchSize(std::span(entries).subspan(2)), 2U);
  EXPECT_EQ(Machine::BatchSize(std::span(entries).first(1)), 1U);
}

TEST_F(MachineTest, TheClusterVersionAndLeasesLeaveTheStoreInFormatOne) {
  replica::ClusterVersion record{.term = Term(1), .nodes = {{NodeId(7), kOwnVersion}}};
  ASSERT_TRUE(Apply({Make(RecordKind::kCommand, mvcc::EncodeCommand(mvcc::LeaseGrantOp{1, 60})),
                     Make(RecordKind::kControl, replica::EncodeClusterVersion(record))})
                  .ok());
  EXPECT_EQ(machine_.Took(out_), nullptr);
  record.storage = kLeasesVersion;
  EXPECT_EQ(*machine_.version(), record);
  Machine restarted(*store_);
  ASSERT_TRUE(restarted.Load().ok());
  EXPECT_EQ(*restarted.version(), record);
  EXPECT_EQ(*store_->GetMeta(mvcc::kMetaFormat), "1");
}

TEST_F(MachineTest, AVersionDeltaIsStoredAsACompleteRecord) {
  const std::string delta = replica::EncodeVersionDelta(
      {{NodeId(7), std::nullopt}, {NodeId(8), replica::NodeVersion{kOwnVersion, true}}});
  const std::string first =
      replica::EncodeClusterVersion({.term = Term(1), .nodes = {{NodeId(7), kOwnVersion}}});
  // A delta that precedes every complete record is skipped.
  for (const std::string& payload : {delta, first, delta}) {
    ASSERT_TRUE(Apply({Make(RecordKind::kControl, payload)}).ok());
    EXPECT_EQ(machine_.Took(out_), nullptr);
    ASSERT_TRUE(Machine(*store_).Load().ok());
  }
  const replica::ClusterVersion expected{
      .term = Term(1), .nodes = {{NodeId(8), kOwnVersion}}, .unverified = {NodeId(8)}};
  EXPECT_EQ(*machine_.version(), expected);
  EXPECT_EQ(*store_->GetMeta("cluster/version"), replica::EncodeClusterVersion(expected));
  EXPECT_EQ(*store_->GetMeta(mvcc::kMetaFormat), "1");
}

TEST_F(MachineTest, ATermIdIsStoredWithoutAChangeOfFormat) {
  const EntryPtr noop = Entry::Make(Term(3), Index(2), RecordKind::kNoop, std::string(8, '\xff'));
  ASSERT_TRUE(Apply({Put("a"), noop}).ok());
  machine_.Took(out_);
  const replica::TermStarts expected = {{{Index(2), Term(3)}, Term(1), UINT64_MAX}};
  EXPECT_EQ(*machine_.terms(), expected);
  Machine restarted(*store_);
  ASSERT_TRUE(restarted.Load().ok());
  EXPECT_EQ(*restarted.terms(), expected);
  EXPECT_EQ(*store_->GetMeta(mvcc::kMetaFormat), "1");
}

TEST_F(MachineTest, PredecessorsOutliveOlderLeadersRecordsRestartsAndSnapshots) {
  for (const replica::Predecessors& told : {replica::Predecessors{7}, {8, 7}, {}}) {
    std::string record = replica::EncodeClusterVersion({Term(1)});
    replica::AttachPredecessors(record, told);
    ASSERT_TRUE(Apply({Make(RecordKind::kControl, record)}).ok());
    machine_.Took(out_);
  }
  const replica::Predecessors expected = {7, 8};
  Machine restarted(*store_);
  ASSERT_TRUE(restarted.Load().ok());
  EXPECT_EQ(restarted.predecessors(), expected);
  EXPECT_EQ(*store_->GetMeta(mvcc::kMetaFormat), "1");

  ASSERT_TRUE(store_->upkeep().Flush().ok());
  const auto other = *mvcc::Store::Open(
      std::make_unique<mvcc::MemoryEngine>(std::make_shared<mvcc::MemoryDisk>()), {});
  const auto snapshot = other->snapshots().Prepare(std::make_unique<mvcc::MemoryEngine>(disk_));
  ASSERT_TRUE(snapshot.ok()) << snapshot.status();
  EXPECT_EQ(LineageOf(**snapshot, {}).predecessors, expected);
}

TEST_F(MachineTest, TheFirstUseOfANewFeatureMarksTheStoreForGood) {
  for (const auto& [url, format] :
       {std::pair{"http://a:1", "1"}, {"unix://a:1", "2"}, {"http://a:1", "2"}}) {
    raft::Configuration configuration;
    configuration.voters = {NodeId(1)};
    configuration.members = replica::EncodeMembership({.members = {{NodeId(1), "a", {url}}}});
    ASSERT_TRUE(
        Apply({Make(RecordKind::kConfiguration, raft::EncodeConfiguration(configuration))}).ok());
    machine_.Took(out_);
    EXPECT_EQ(*store_->GetMeta(mvcc::kMetaFormat), format);
  }
  Machine restarted(*store_);
  ASSERT_TRUE(restarted.Load().ok());
  EXPECT_EQ(restarted.version()->storage, kUnixPeersVersion);
}

TEST_F(MachineTest, UsersMarkTheStoreAndAWriteIsCheckedAgainAtApply) {
  for (const auth::Change& change : auth::RootAndAlice()) {
    const EntryPtr entry =
        Make(RecordKind::kCommand, mvcc::EncodeCommand(auth::EncodeChange(change)));
    EXPECT_EQ(Machine::BatchSize(std::vector{entry, entry}), 1U);
    ASSERT_TRUE(Apply({entry}).ok());
    machine_.Took(out_);
  }
  EXPECT_EQ(*store_->GetMeta(mvcc::kMetaFormat), "2");
  const auto by_alice = [this](const std::string& key) {
    return Make(RecordKind::kCommand,
                mvcc::EncodeCommand(mvcc::PutOp{key}, {mvcc::Actor::Kind::kUser, "alice"}));
  };
  ASSERT_TRUE(Apply({Put("a"), by_alice("b"), by_alice("a")}).ok());
  EXPECT_EQ(out_.store.results.at(0).second.error, mvcc::Error::kUserEmpty);
  EXPECT_EQ(out_.store.results.at(1).second.error, mvcc::Error::kPermissionDenied);
  EXPECT_EQ(out_.store.results.at(2).second.revision, 2);
  EXPECT_TRUE(machine_.rules()->enabled);
}

TEST_F(MachineTest, AReadLeasePrefixEndsItsBatchAndIsListedOnceTheStoreHasTakenIt) {
  const EntryPtr add = Make(RecordKind::kCommand, mvcc::EncodeCommand(AddPrefix("a/")));
  EXPECT_EQ(Machine::BatchSize(std::vector{add, add}), 1U);
  disk_->SetFailure(MakeStatus(StatusCode::kResourceExhausted, "full"));
  EXPECT_FALSE(Apply({add}).ok());
  machine_.Took(out_);
  disk_->SetFailure(OkStatus());
  ExpectPrefixes({});
  ASSERT_TRUE(Apply({add}).ok());
  EXPECT_TRUE(machine_.leased_prefixes()->ranges.empty()) << "before Took";
  machine_.Took(out_);
  ExpectPrefixes({"a/"});
}

TEST_F(MachineTest, AReadLeaseChangeThatLostARaceIsRefusedButARepeatedOneIsNot) {
  EXPECT_EQ(Execute(AddPrefix("a/")), mvcc::Error::kNone);
  EXPECT_EQ(Execute(AddPrefix("a/")), mvcc::Error::kNone);
  EXPECT_EQ(Execute(AddPrefix("a/b")), mvcc::Error::kPrefixesChanged);
  EXPECT_EQ(Execute(mvcc::ReadLeaseOp{mvcc::ReadLeaseOp::Kind::kRemove, "b/"}),
            mvcc::Error::kPrefixesChanged);
  ExpectPrefixes({"a/"});
}

TEST_F(MachineTest, OnlyRootChangesTheReadLeasePrefixes) {
  for (const auth::Change& change : auth::RootAndAlice()) Execute(auth::EncodeChange(change));
  const auto user = mvcc::Actor::Kind::kUser;
  EXPECT_EQ(Execute(AddPrefix("a/")), mvcc::Error::kUserEmpty);
  EXPECT_EQ(Execute(AddPrefix("a/"), {user, "alice"}), mvcc::Error::kPermissionDenied);
  EXPECT_EQ(Execute(AddPrefix("b/"), {user, "root"}), mvcc::Error::kNone);
  ExpectPrefixes({"b/"});
}

TEST_F(MachineTest, ReadLeasesMoveTheStoreToFormatThreeAndNoAuthChangeLowersIt) {
  Execute(AddPrefix("a/"));
  EXPECT_EQ(*store_->GetMeta(mvcc::kMetaFormat), "3");
  Execute(mvcc::ReadLeaseOp{mvcc::ReadLeaseOp::Kind::kRemove, "a/"});
  for (const char* user : {"before a restart", "after it"}) {
    EXPECT_EQ(Execute(auth::EncodeChange(auth::AddUser(user))), mvcc::Error::kNone);
    EXPECT_EQ(*store_->GetMeta(mvcc::kMetaFormat), "3");
    ASSERT_TRUE(machine_.Load().ok());
    EXPECT_EQ(machine_.version()->storage, kReadLeasesVersion);
  }
}

TEST_F(MachineTest, TheRegistryChangesOnceTheStoreHasTakenTheEntry) {
  const std::vector<EntryPtr> entries = {Put("a"), Join(1)};
  disk_->SetFailure(MakeStatus(StatusCode::kResourceExhausted, "full"));
  EXPECT_FALSE(Apply(entries).ok());
  EXPECT_EQ(machine_.Took(out_), nullptr);
  EXPECT_EQ(machine_.registry().Find(NodeId(1)), nullptr);
  disk_->SetFailure(OkStatus());
  ASSERT_TRUE(Apply(entries).ok());
  EXPECT_EQ(machine_.registry().Find(NodeId(1)), nullptr) << "before Took";
  EXPECT_NE(machine_.Took(out_), nullptr);
  EXPECT_NE(machine_.registry().Find(NodeId(1)), nullptr);
}

TEST_F(MachineTest, APartOfABatchChangesNoRegistry) {
  const std::vector<EntryPtr> entries = {Put("a"), Put("b"), Put("c"), Join(1)};
  ASSERT_TRUE(Apply(entries, 1).ok());
  ASSERT_LT(out_.store.applied, Index(4));
  EXPECT_EQ(machine_.Took(out_), nullptr);
  const std::span<const EntryPtr> left = std::span(entries).subspan(out_.store.applied.value());
  ASSERT_TRUE(Apply({left.begin(), left.end()}).ok());
  EXPECT_NE(machine_.Took(out_), nullptr);
  EXPECT_NE(machine_.registry().Find(NodeId(1)), nullptr);
}

TEST_F(MachineTest, WhatTheStoreHasIsReadAgainAtTheStart) {
  ASSERT_TRUE(Apply({Join(1)}).ok());
  const replica::Membership members{{{NodeId(5), "v5"}}};
  const std::string payload = std::string("\1\0\0\0\0\0\0", 7) + replica::EncodeMembership(members);
  ASSERT_TRUE(Apply({Make(RecordKind::kConfiguration, payload)}).ok());
  EXPECT_TRUE(machine_.membership()->members.empty()) << "before Took";
  machine_.Took(out_);
  EXPECT_EQ(*machine_.membership(), members);
  Machine next(*store_);
  ASSERT_TRUE(next.Load().ok());
  EXPECT_NE(next.registry().Find(NodeId(1)), nullptr);
  EXPECT_EQ(*store_->GetMeta(kConfigurationKey), payload);
}

TEST_F(MachineTest, ASnapshotTakesThePlaceOfEverything) {
  ASSERT_TRUE(Apply({Join(1)}).ok());
  ASSERT_NE(machine_.Took(out_), nullptr);
  // Another node's state, which is further.
  auto disk = std::make_shared<mvcc::MemoryDisk>();
  auto store = *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(disk), {});
  Machine other(*store);
  last_ = 0;
  for (const EntryPtr& entry : {Put("a"), Put("b"), Join(2)}) {
    mvcc::ApplyInput input;
    input.entries = {&entry, 1};
    Machine::Output out;
    ASSERT_TRUE(other.Apply(input, out).ok());
  }
  ASSERT_TRUE(store->upkeep().Flush().ok());
  auto snapshot = store_->snapshots().Prepare(std::make_unique<mvcc::MemoryEngine>(disk));
  ASSERT_TRUE(snapshot.ok()) << snapshot.status();
  ASSERT_TRUE(machine_.Install(*std::move(snapshot)).ok());
  EXPECT_EQ(machine_.registry().Find(NodeId(1)), nullptr);
  EXPECT_NE(machine_.registry().Find(NodeId(2)), nullptr);
  EXPECT_EQ(store_->View(0).applied, Index(3));
}

}  // namespace
}  // namespace coppice::state
