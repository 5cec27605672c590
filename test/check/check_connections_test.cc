#include "test/check/check_connections.h"

#include <gtest/gtest.h>

#include "common/api/own_revision.h"
#include "test/check/check_script.h"

namespace coppice::loadgen {
namespace {

class CheckConnectionsTest : public testing::Test {
 protected:
  Record& Read(Revision revision, ReadMode mode = ReadMode::kSerializable) {
    Record& record = script.Get("k", "", 0, revision, mode);
    record.connection = 1;
    return record;
  }
  bool WentBack() const { return CheckHistory(script.history()).Has("connection-reads"); }

  Script script;
};

TEST_F(CheckConnectionsTest, FindsAWeakReadBehindAReadOfAnyConsistency) {
  for (const ReadMode first : kReadModes) {
    for (const ReadMode second : {ReadMode::kBounded, ReadMode::kSerializable}) {
      script = {};
      Read(5, first);
      Read(5, second);
      EXPECT_FALSE(WentBack());
      Read(4, second);
      EXPECT_TRUE(WentBack());
    }
  }
}

TEST_F(CheckConnectionsTest, LeavesOutOtherConnectionsFailuresAndLeasedHeaders) {
  Read(5);
  Read(4).connection = 2;
  Read(9).connection = 0;
  Read(4).connection = 0;
  Read(0).outcome = RecordOutcome::kFail;
  Read(4, ReadMode::kLeased);
  EXPECT_FALSE(WentBack());
}

TEST_F(CheckConnectionsTest, ReadsInFlightTogetherAreNotCompared) {
  const Time end = Read(5).end;
  Read(4).invoke = end;
  EXPECT_FALSE(WentBack());
}

TEST_F(CheckConnectionsTest, TheWaitCountsFromTheLastReadAtThatRevision) {
  Read(5);
  script.Wait(OwnRevision::kWait);
  Read(4);
  EXPECT_FALSE(WentBack());
  CheckReport strict;
  CheckConnections(script.history(), kNever, strict);
  EXPECT_TRUE(strict.Has("connection-reads"));
  Read(5);
  Read(4);
  EXPECT_TRUE(WentBack());
}

TEST_F(CheckConnectionsTest, NoWaitExcusesAMissedWrite) {
  Read(5).kind = RecordKind::kPut;
  Read(5);
  EXPECT_FALSE(CheckHistory(script.history()).Has("connection-writes"));
  script.Wait(kSecond);
  Read(4);
  EXPECT_TRUE(CheckHistory(script.history()).Has("connection-writes"));
}

TEST_F(CheckConnectionsTest, TheConnectionIsRecorded) {
  const Record& read = Read(5);
  EXPECT_EQ(*ParseRecord(FormatRecord(read)), read);
}

}  // namespace
}  // namespace coppice::loadgen
