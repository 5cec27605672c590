#include "common/node/services/backup_service.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "common/api/errors.h"
#include "common/backup/etcd_reader.h"
#include "common/mvcc/testing/harness.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"

namespace coppice::node {
namespace {

using Next = api::PartSource::Next;

class BackupServiceTest : public testing::Test {
 protected:
  BackupServiceTest() {
    for (int i = 0; i < 20; ++i) h.Put("k" + std::to_string(i), std::string(100'000, 'v'));
    service.Register(methods);
  }
  void Send(Client& client, const Consistency& consistency, Time deadline = kNever) {
    api::Request request;
    request.method = api::Method::kSnapshot;
    request.consistency = consistency;
    request.deadline = deadline;
    methods.Handle(state, request, std::make_unique<TestReplier>(client));
    Settle(0);
  }
  void Ask(Client& client) {
    Send(client, {.mode = ReadMode::kSerializable, .max_staleness = {}});
    state.ServeAsked(0);
    Settle(0);
  }
  void Settle(Micros time) {
    Pass(time);
    Pass(0);
    while (host.Work()) Pass(0);
  }
  void Pass(Micros time) {
    clock.now += time;
    loop.DriveWake();
    loop.DriveTurn([] {});
  }

  mvcc::testing::Harness h{std::make_unique<mvcc::testing::MemoryPlace>()};
  GivenClock clock;
  io::Loop loop{"test", clock};
  HeldWork host;
  NoCore core;
  NoForwarder forwarder;
  StateAccess state{loop, {}, h.store(), core, forwarder};
  BackupService service{loop, &host, state};
  MethodTable methods;
};

TEST_F(BackupServiceTest, MakesTheFileAsItIsRead) {
  Client client;
  Ask(client);
  ASSERT_NE(client.source, nullptr) << client.status;
  Next next = Next::kMore;
  while (next == Next::kMore || (next == Next::kWait && host.Work())) {
    next = client.source->Take(client.body);
  }
  EXPECT_EQ(next, Next::kEnd);
  const auto read = backup::EtcdReader::Open(client.body, backup::EtcdReader::Hash::kNeeded);
  ASSERT_TRUE(read.ok()) << read.status();
  EXPECT_EQ(read->Summarize()->keys, 20U);
  client.source = nullptr;
  EXPECT_TRUE(service.idle());
}

TEST_F(BackupServiceTest, ASerializableBackupTriesARoundForASecondOrHalfOfItsDeadline) {
  const Consistency serializable{.mode = ReadMode::kSerializable, .max_staleness = {}};
  Client patient;
  Client hurried;
  Send(patient, serializable);
  Send(hurried, serializable, clock.now + kSecond);
  EXPECT_GT(core.rounds, 0);
  Settle(400 * kMillisecond);
  EXPECT_EQ(hurried.answers, 0);
  Settle(200 * kMillisecond);
  EXPECT_NE(hurried.source, nullptr) << hurried.status;
  EXPECT_EQ(patient.answers, 0);
  Settle(500 * kMillisecond);
  EXPECT_NE(patient.source, nullptr) << patient.status;
}

TEST_F(BackupServiceTest, ABackupIsNeverOlderThanItsConsistencyAllows) {
  for (const Consistency& wanted :
       {Consistency{}, Consistency{.mode = ReadMode::kBounded, .max_staleness = kSecond},
        Consistency{.mode = ReadMode::kSerializable, .max_staleness = {}, .min_revision = 1000}}) {
    Client client;
    Send(client, wanted, clock.now + 5 * kSecond);
    Settle(2 * kSecond);
    EXPECT_EQ(client.answers, 0);
    Settle(4 * kSecond);
    EXPECT_EQ(client.status, api::ToStatus(api::EtcdError::kTimeout));
  }
}

// Else two clients that never read would keep everybody from backups, and all that is erased on the
// disk.
TEST_F(BackupServiceTest, GivesUpWhatNobodyReads) {
  Client unread[2];
  for (Client& client : unread) Ask(client);
  Client third;
  Ask(third);
  EXPECT_EQ(third.status.code(), StatusCode::kResourceExhausted);
  Pass(61 * kSecond);
  EXPECT_TRUE(service.idle());
  EXPECT_EQ(unread[0].source->Take(unread[0].body), Next::kLost);
  EXPECT_EQ(unread[0].source->status().code(), StatusCode::kDeadlineExceeded);
  Client fourth;
  Ask(fourth);
  EXPECT_NE(fourth.source, nullptr) << fourth.status;
}

TEST_F(BackupServiceTest, GivesUpWhatIsReadOnlyInPart) {
  Client client;
  Ask(client);
  while (client.source->Take(client.body) == Next::kWait) host.Work();
  while (host.Work()) Pass(0);
  Pass(61 * kSecond);
  EXPECT_TRUE(service.idle());
}

TEST_F(BackupServiceTest, ABackupKeepsAReplacedStoreOnlyForAWhile) {
  Client client;
  Ask(client);
  mvcc::testing::Harness ahead{std::make_unique<mvcc::testing::MemoryPlace>()};
  ahead.Follow(h);
  ahead.Put("k", "v");
  ASSERT_TRUE(h.Install(ahead, h.Prepare(ahead).value()).ok());
  const auto take_after = [&](Micros time) {
    while (host.Work()) Pass(0);
    Pass(time);
    return client.source->Take(client.body);
  };
  EXPECT_EQ(take_after(0), Next::kWait);
  EXPECT_EQ(take_after(29 * kSecond), Next::kMore);
  EXPECT_EQ(take_after(2 * kSecond), Next::kLost);
  EXPECT_EQ(client.source->status().code(), StatusCode::kUnavailable);
  EXPECT_TRUE(service.idle());
}

}  // namespace
}  // namespace coppice::node
