#include "learner/kept_stores.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/io/disk/replace_file.h"
#include "common/io/testing/memory_disk.h"
#include "common/process/data_dir/store_place.h"
#include "learner/switch_plan.h"

namespace coppice::learner {
namespace {

using testing::ElementsAre;
using Operation = io::MemoryDisk::Operation;

// A learner's data directory, in which a store is a directory with the file `rows`.
struct DataDir {
  DataDir() { EXPECT_TRUE(disk.CreateDirectories("/d").ok()); }

  process::StorePlace Place(const std::string& dir = "/d") {
    return *process::StorePlace::Load(disk, dir);
  }
  void Write(const std::string& rows, const std::string& dir = "/d") {
    ASSERT_TRUE(disk.CreateDirectories(Place(dir).path()).ok());
    ASSERT_TRUE(io::ReplaceFile(disk, Place(dir).path() + "/rows", rows).ok());
  }
  std::string Read(const std::string& dir = "/d") {
    return disk.Image()[Place(dir).path() + "/rows"];
  }
  Status Keep() const {
    Identity identity;
    identity.cluster_id = 7;
    return stores.Keep(identity);
  }
  void Start() {
    ASSERT_TRUE(stores.Recover().ok());
    ASSERT_TRUE(process::RemoveOtherStores(storage, Place()).ok());
  }
  std::vector<std::string> KeptRows() {
    std::vector<std::string> rows;
    for (const std::string& path : stores.List()) rows.push_back(Read(path));
    return rows;
  }
  Status RemoveTree(const std::string& path) {
    for (const std::string& name : disk.List(path).value_or(std::vector<std::string>())) {
      COPPICE_RETURN_IF_ERROR(RemoveTree(path + "/" + name));
    }
    const Status removed = disk.Remove(path);
    return removed.code() == StatusCode::kNotFound ? OkStatus() : removed;
  }

  io::MemoryDisk disk;
  const process::Storage storage{&disk, nullptr,
                                 [this](const std::string& path) { return RemoveTree(path); }};
  const KeptStores stores{storage, "/d"};
};

// Stops a second switch at its n-th `operation`. The seed decides about a power loss, and a
// second crash during the recovery. Returns false if there are fewer such operations.
bool InterruptSwitch(Operation operation, std::uint64_t n, std::uint64_t seed) {
  SCOPED_TRACE(testing::Message() << static_cast<int>(operation) << " #" << n << " seed " << seed);
  const Status failure = MakeStatus(StatusCode::kInternal, "injected");
  Rng rng(seed);
  DataDir dir;
  dir.Write("first");
  EXPECT_TRUE(dir.Keep().ok());
  EXPECT_TRUE(dir.Place().Move(dir.disk, Index(9)).ok());
  dir.Write("second");

  const std::uint64_t before = dir.disk.Count(operation);
  dir.disk.FailNth(operation, n, failure);
  const bool kept = dir.Keep().ok();
  const bool reached = dir.disk.Count(operation) - before >= n;
  if (rng.Chance(0.8)) dir.disk.Crash(rng);
  if (rng.Chance(0.3)) {
    dir.disk.FailNth(Operation::kSyncDirectory, 1 + rng.Below(4), failure);
    (void)dir.stores.Recover();
    dir.disk.Crash(rng);
  }
  dir.disk.ClearFaults();
  dir.Start();

  if (!kept && dir.Read() == "second") {
    EXPECT_THAT(dir.KeptRows(), ElementsAre("first"));
    EXPECT_TRUE(dir.Keep().ok());
  }
  EXPECT_THAT(dir.KeptRows(), ElementsAre("first", "second"));
  EXPECT_EQ(LoadIdentity(dir.disk, "/d/kept/2", NodeId())->cluster_id, 7U);
  EXPECT_EQ(dir.Read(), "");
  EXPECT_EQ(dir.Place().taken_at(), Index(0)) << "an empty store would pass for a snapshot";
  return reached;
}

TEST(KeptStores, ACrashAtAnyStepLeavesTheStoreCurrentOrKept) {
  for (const Operation operation :
       {Operation::kOpen, Operation::kRead, Operation::kWrite, Operation::kSync,
        Operation::kTruncate, Operation::kRename, Operation::kRemove, Operation::kSyncDirectory}) {
    for (std::uint64_t seed = 1; seed <= 20 && !HasFailure(); ++seed) {
      std::uint64_t n = 1;
      while (InterruptSwitch(operation, n, seed)) ++n;
      EXPECT_GT(n, 1U);
    }
  }
}

TEST(KeptStores, AreListedOldestFirst) {
  DataDir dir;
  for (const char* path : {"/d/replaced", "/d/kept/9", "/d/kept/9.copy", "/d"})
    dir.Write("x", path);
  ASSERT_TRUE(dir.disk.CreateDirectories("/d/kept/10").ok());  // the operator is deleting it
  ASSERT_TRUE(dir.Keep().ok());
  EXPECT_THAT(dir.stores.List(), ElementsAre("/d/replaced", "/d/kept/9", "/d/kept/11"));
}

TEST(KeptStores, DiscardDeletesOnlyTheCurrentStore) {
  DataDir dir;
  dir.Write("first");
  ASSERT_TRUE(dir.Keep().ok());
  dir.Write("second");
  ASSERT_TRUE(dir.stores.Discard().ok());
  dir.Start();
  EXPECT_THAT(dir.KeptRows(), ElementsAre("first"));
  EXPECT_THAT(*dir.disk.List("/d"), ElementsAre("kept", "store.place"));
}

TEST(PlanSwitch, DeletesKeysOnlyWithPermissionAndWithoutSpace) {
  SwitchInput input{.store_bytes = 10, .free_bytes = kSpareDiskBytes + 9, .has_kept_stores = true};
  EXPECT_EQ(PlanSwitch(input), SwitchPlan::kDiscard);
  input.has_keys = true;
  EXPECT_EQ(PlanSwitch(input), SwitchPlan::kWait);
  input.may_delete = true;
  EXPECT_EQ(PlanSwitch(input), SwitchPlan::kDeleteOldest);
  input.has_kept_stores = false;
  EXPECT_EQ(PlanSwitch(input), SwitchPlan::kDiscard);
  ++input.free_bytes;
  EXPECT_EQ(PlanSwitch(input), SwitchPlan::kKeep);
}

}  // namespace
}  // namespace coppice::learner
