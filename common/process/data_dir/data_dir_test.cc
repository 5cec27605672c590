#include "common/process/data_dir/data_dir.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/io/testing/memory_disk.h"
#include "common/process/data_dir/restored.h"
#include "common/process/data_dir/store_place.h"

namespace coppice::process {
namespace {

constexpr const char* kEtcd = "data directory of an etcd server";

struct Case {
  std::vector<std::string> files;
  std::string voter;  // what its error says; empty: it may take the directory
  std::string learner;
};

TEST(DataDir, WhoMayTakeIt) {
  const std::vector<Case> cases = {
      {{}, "", ""},
      {{"d/somebody's"}, "", ""},
      {{"d/member/lock", "d/member/wal/LOCK", "d/member/wal/1.wal"}, "", "directory of a voter"},
      {{"d/member/lock", "d/member/wal/1.wal", "d/member/store/CURRENT"},
       "",
       "directory of a voter"},
      {{"d/member/lock", "d/member/wal/LOCK"}, "", "directory of a voter"},
      {{"d/member/lock", "d/member/wal/LOCK", "d/member/store/CURRENT"},
       "put the log back",
       "directory of a voter"},
      {{"d/member/lock", "d/member/store.place"}, "put the log back", "directory of a voter"},
      {{"d/lock", "d/identity"}, "directory of a learner", ""},
      {{"d/lock", "d/identity", "d/store/CURRENT"}, "directory of a learner", ""},
      {{"d/store/CURRENT"}, "", "remove it to start anew"},
      {{"d/member/snap/db", "d/member/wal/1.wal", "d/member/store/CURRENT"}, "", kEtcd},
      {{"d/member/snap/db", "d/member/wal/0.wal"}, kEtcd, kEtcd}};
  for (const Case& tried : cases) {
    io::MemoryDisk disk;
    ASSERT_TRUE(disk.CreateDirectories("d").ok());
    std::string name = "with";
    for (const std::string& file : tried.files) {
      name += " " + file;
      ASSERT_TRUE(disk.CreateDirectories(file.substr(0, file.rfind('/'))).ok());
      ASSERT_TRUE(disk.Open(file, io::Disk::Mode::kCreate).ok());
    }
    const auto expect = [&](const Status& status, const std::string& error) {
      EXPECT_EQ(status.ok(), error.empty()) << name << ": " << MessageOf(status);
      EXPECT_NE(MessageOf(status).find(error), std::string::npos) << MessageOf(status);
    };
    expect(CheckVoterDirectory(disk, "d"), tried.voter);
    expect(CheckLearnerDirectory(disk, "d"), tried.learner);
  }
  io::MemoryDisk disk;
  ASSERT_TRUE(disk.CreateDirectories("d/member").ok());
  ASSERT_TRUE(Restored::Make(disk, "d/member", 7).ok());
  EXPECT_NE(MessageOf(CheckVoterDirectory(disk, "d")).find("did not finish"), std::string::npos);
  auto place = StorePlace::Load(disk, "d/member").value();
  ASSERT_TRUE(place.Move(disk, Index(1)).ok());
  EXPECT_TRUE(CheckVoterDirectory(disk, "d").ok());
  auto restored = Restored::Load(disk, "d/member").value();
  EXPECT_EQ(restored.ClusterId(8), 15U);
  ASSERT_TRUE(restored.Start(disk).ok());
  EXPECT_NE(MessageOf(CheckVoterDirectory(disk, "d")).find("put the log back"), std::string::npos);
  EXPECT_EQ(Restored::Load(disk, "d/member")->ClusterId(8), 15U);

  io::MemoryDisk empty;
  EXPECT_TRUE(CheckVoterDirectory(empty, "missing").ok());
  EXPECT_TRUE(CheckLearnerDirectory(empty, "missing").ok());
}

TEST(DataDir, EtcdsDefaultDirectoryIsRefusedUntilOursHasAStore) {
  io::MemoryDisk disk;
  EXPECT_TRUE(CheckDefaultDirectory(disk, "a b").ok());
  ASSERT_TRUE(disk.CreateDirectories("a b.etcd/member/snap").ok());
  ASSERT_TRUE(disk.CreateDirectories("a b.coppice/member").ok());
  const Status refused = CheckDefaultDirectory(disk, "a b");
  EXPECT_TRUE(MessageOf(refused).ends_with(
      "move a b.coppice away and run: coppicectl snapshot restore 'a b.etcd/member/snap/db' "
      "--bump-revision=0 --skip-hash-check --data-dir 'a b.coppice'"))
      << refused;
  ASSERT_TRUE(disk.Open("a b.coppice/member/store.place", io::Disk::Mode::kCreate).ok());
  EXPECT_TRUE(CheckDefaultDirectory(disk, "a b").ok());
}

}  // namespace
}  // namespace coppice::process
