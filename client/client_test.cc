#include "client/client.h"

#include <gtest/gtest.h>

#include <atomic>
#include <functional>
#include <future>
#include <map>
#include <mutex>
#include <thread>

// The driver against grpc++ servers in this process. What to do is the core's tests' concern.

namespace coppice::client {
namespace {

using grpc::ServerContext;

// An etcd of one server with one key per revision and nothing but what these tests ask for.
class FakeEtcd final : public etcdserverpb::KV::Service, public etcdserverpb::Watch::Service {
 public:
  FakeEtcd() {
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(static_cast<etcdserverpb::KV::Service*>(this));
    builder.RegisterService(static_cast<etcdserverpb::Watch::Service*>(this));
    server_ = builder.BuildAndStart();
  }
  ~FakeEtcd() override { Stop(); }

  void Stop() { server_->Shutdown(std::chrono::system_clock::now()); }
  std::string endpoint() const { return "127.0.0.1:" + std::to_string(port_); }

  grpc::Status Range(ServerContext* context, const etcdserverpb::RangeRequest* request,
                     etcdserverpb::RangeResponse* reply) override {
    ++ranges;
    const std::lock_guard lock(mutex_);
    seen_.clear();
    for (const auto& [name, value] : context->client_metadata()) {
      seen_[{name.data(), name.size()}] = {value.data(), value.size()};
    }
    if (NamesAttached(*context)) return {grpc::StatusCode::FAILED_PRECONDITION, kContinue};
    FillHeader(*reply->mutable_header());
    if (request->serializable()) reply->mutable_header()->set_revision(revision - lag);
    context->AddTrailingMetadata("coppice-served-by", "b1");
    return fail_reads;
  }
  grpc::Status Put(ServerContext*, const etcdserverpb::PutRequest*,
                   etcdserverpb::PutResponse* reply) override {
    ++puts;
    ++revision;
    FillHeader(*reply->mutable_header());
    return fail_puts;
  }
  // Delivers revisions from start_revision to `watch_until`, then breaks or waits for its client.
  grpc::Status Watch(ServerContext* context,
                     grpc::ServerReaderWriter<etcdserverpb::WatchResponse,
                                              etcdserverpb::WatchRequest>* stream) override {
    etcdserverpb::WatchRequest request;
    stream->Read(&request);
    ++watches;
    const std::int64_t start = request.create_request().start_revision();
    etcdserverpb::WatchResponse response;
    FillHeader(*response.mutable_header());
    response.set_created(true);
    if (NamesAttached(*context)) {
      response.set_canceled(true);
      response.set_cancel_reason(kContinue);
    }
    stream->Write(response);
    for (std::int64_t at = start != 0 ? start : revision + 1; at <= watch_until; ++at) {
      response.Clear();
      FillHeader(*response.mutable_header());
      response.mutable_header()->set_revision(at);
      response.set_fragment(true);
      AddEvent(response, at, "first");
      stream->Write(response);
      response.clear_events();
      response.set_fragment(false);
      AddEvent(response, at, "second");
      stream->Write(response);
    }
    if (watch_breaks) return {grpc::StatusCode::UNAVAILABLE, "etcdserver: no leader"};
    while (!context->IsCancelled()) stream->Read(&request);
    return grpc::Status::CANCELLED;
  }

  std::string seen(const std::string& name) {
    const std::lock_guard lock(mutex_);
    const auto found = seen_.find(name);
    return found == seen_.end() ? "-" : found->second;
  }

  std::atomic<std::int64_t> revision{10};
  std::atomic<std::int64_t> lag{0};  // of serializable ranges, in revisions
  std::atomic<int> ranges{0}, puts{0}, watches{0};
  grpc::Status fail_reads, fail_puts;
  std::int64_t watch_until = 0;
  bool watch_breaks = false;
  std::uint64_t cluster = 0xc0;
  bool attached = false;  // to the cluster e7

 private:
  static constexpr char kContinue[] =
      "cluster e7 is the attached etcd; continue the session with cluster c0";

  bool NamesAttached(const ServerContext& context) const {
    const auto token = context.client_metadata().find("coppice-min-revision");
    return attached && token != context.client_metadata().end() && token->second.starts_with("e7/");
  }
  void FillHeader(etcdserverpb::ResponseHeader& header) const {
    header.set_cluster_id(cluster);
    header.set_revision(revision);
  }
  static void AddEvent(etcdserverpb::WatchResponse& response, std::int64_t revision,
                       const char* key) {
    auto& kv = *response.add_events()->mutable_kv();
    kv.set_key(key);
    kv.set_mod_revision(revision);
  }

  int port_ = 0;
  std::mutex mutex_;
  std::map<std::string, std::string> seen_;
  std::unique_ptr<grpc::Server> server_;
};

ClientOptions InOrder(std::vector<std::string> endpoints) {
  ClientOptions options;
  options.endpoints = std::move(endpoints);
  options.prefer = Prefer::kInOrder;
  options.unreached_passes_max = 1;
  return options;
}

TEST(Client, ReadsItsOwnWritesByTheSessionsRevision) {
  FakeEtcd etcd;
  Client client(InOrder({etcd.endpoint()}));
  EXPECT_EQ(client.Put({}).reply.header().revision(), 11);
  const auto read = client.Range({}, {.mode = ReadMode::kSerializable});
  EXPECT_TRUE(read.ok());
  EXPECT_EQ(read.served.by, "b1");
  EXPECT_EQ(etcd.seen("coppice-min-revision"), "c0/11");
  EXPECT_EQ(etcd.seen("coppice-consistency"), "serializable");
  EXPECT_EQ(client.session().revision(), 11);
}

TEST(Client, OnlyRepliesThatTouchKeysAdvanceTheSession) {
  FakeEtcd etcd;
  Client client(InOrder({etcd.endpoint()}));
  const auto revision_after = [&client]<typename Reply>(Reply reply, std::int64_t revision) {
    reply.mutable_header()->set_revision(revision);
    client.Call<Reply>(Kind::kRead, {}, [&](const Stubs&, grpc::ClientContext&, Reply& out) {
      out = reply;
      return grpc::Status::OK;
    });
    return client.session().revision();
  };
  EXPECT_EQ(revision_after(etcdserverpb::LeaseRevokeResponse(), 5), 5);
  EXPECT_EQ(revision_after(etcdserverpb::LeaseKeepAliveResponse(), 6), 5);
  EXPECT_EQ(revision_after(etcdserverpb::StatusResponse(), 7), 5);
  etcdserverpb::LeaseTimeToLiveResponse lease;
  EXPECT_EQ(revision_after(lease, 8), 5);
  lease.add_keys("key");
  EXPECT_EQ(revision_after(lease, 9), 9);
  EXPECT_EQ(revision_after(v3lockpb::LockResponse(), 10), 10);
}

TEST(Client, RepeatsAReadLinearizablyIfTheServerIgnoredTheSession) {
  FakeEtcd etcd;
  etcd.lag = 1;
  Client client(InOrder({etcd.endpoint()}));
  etcdserverpb::RangeRequest range;
  range.set_serializable(true);
  ASSERT_TRUE(client.Put({}).ok());
  EXPECT_EQ(client.Range(range, {.in_session = false}).reply.header().revision(), 10);
  EXPECT_EQ(client.Range(range, {.retry = false}).status.code(), StatusCode::kOutOfRange);
  const auto read = client.Range(range);
  EXPECT_TRUE(read.ok());
  EXPECT_EQ(read.reply.header().revision(), 11);
  EXPECT_EQ(etcd.ranges, 4);
}

TEST(Client, FailsAReadIfTheClusterLostTheSessionsRevision) {
  FakeEtcd etcd;
  Client client(InOrder({etcd.endpoint()}));
  ASSERT_TRUE(client.Put({}).ok());
  etcd.revision = 5;
  const auto read = client.Range({});
  EXPECT_EQ(read.outcome, Outcome::kNotDone);
  EXPECT_EQ(read.status.code(), StatusCode::kOutOfRange);
  EXPECT_TRUE(client.Put({}).ok());  // it was applied, so it must not be reported as failed
}

TEST(Client, PassesOverAnEndpointThatIsNotThere) {
  FakeEtcd gone;
  gone.Stop();
  FakeEtcd etcd;
  Client client(InOrder({gone.endpoint(), etcd.endpoint()}));
  EXPECT_TRUE(client.Put({}).ok());
  EXPECT_EQ(etcd.puts, 1);
}

TEST(Client, SaysWhenItReachesNobody) {
  FakeEtcd gone;
  gone.Stop();
  Client client(InOrder({gone.endpoint()}));
  const auto put = client.Put({});
  EXPECT_EQ(put.outcome, Outcome::kNotDone);
  EXPECT_EQ(put.status.code(), StatusCode::kUnavailable);
  EXPECT_FALSE(put.reached);
}

TEST(Client, TriesAReadElsewhereAndAMutationNot) {
  FakeEtcd one;
  FakeEtcd two;
  one.fail_reads = one.fail_puts = {grpc::StatusCode::UNAVAILABLE, "etcdserver: leader changed"};
  Client client(InOrder({one.endpoint(), two.endpoint()}));
  EXPECT_TRUE(client.Range({}).ok());
  EXPECT_EQ(one.ranges, 1);
  EXPECT_EQ(two.ranges, 1);
  CallOptions at_one;
  at_one.endpoint = 0;
  const auto put = client.Put({}, at_one);
  EXPECT_EQ(put.outcome, Outcome::kUnknown);
  EXPECT_EQ(MessageOf(put.status), "etcdserver: leader changed");
  EXPECT_EQ(one.puts, 1);
  EXPECT_EQ(two.puts, 0);
}

TEST(Client, AReadOnlyTransactionIsARead) {
  FakeEtcd etcd;  // has no Txn: Unimplemented is final for both
  Client client(InOrder({etcd.endpoint()}));
  etcdserverpb::TxnRequest txn;
  txn.add_success()->mutable_request_range();
  EXPECT_EQ(client.Txn(txn).status.code(), StatusCode::kUnimplemented);
}

TEST(Client, ManyThreadsShareOne) {
  FakeEtcd etcd;
  Client client(InOrder({etcd.endpoint()}));
  std::atomic<int> ok{0};
  std::vector<std::thread> threads;
  for (int i = 0; i < 8; ++i) {
    threads.emplace_back([&] {
      for (int n = 0; n < 50; ++n) ok += client.Put({}).ok() ? 1 : 0;
    });
  }
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(ok, 400);
  EXPECT_EQ(etcd.puts, 400);
  EXPECT_EQ(client.session().revision(), 410);
}

// Each kind of call can be the first that reaches the attached cluster.
TEST(Client, ASessionContinuesOnlyAtAClusterThatIsAttachedToItsEtcd) {
  const CallOptions there{.endpoint = 1, .retry = false};
  const std::function<bool(Client&)> calls[] = {
      [&](Client& client) { return client.Range({}, there).ok(); },
      [&](Client& client) { return client.Put({}, there).ok(); },
      [&](Client& client) {
        etcdserverpb::WatchResponse response;
        return client.Watch({}, there)->Next(response);
      }};
  for (const bool attached : {true, false}) {
    for (const auto& call : calls) {
      FakeEtcd etcd;
      FakeEtcd other;
      etcd.cluster = 0xe7;
      other.attached = attached;
      Client client(InOrder({etcd.endpoint(), other.endpoint()}));
      ASSERT_TRUE(client.Range({}, {.endpoint = 0}).ok());
      EXPECT_EQ(call(client), attached);
      EXPECT_LE(other.puts, 1);
      EXPECT_EQ(client.session().cluster_id(), attached ? 0xc0U : 0xe7U);
      EXPECT_EQ(client.session().revision(), attached ? other.revision.load() : 10);
      etcd.revision = other.revision.load();
      EXPECT_TRUE(client.Range({}, {.endpoint = 0}).ok());
    }
  }
}

TEST(Client, ACallersOwnTokenForTheAttachedEtcdIsNotRepeated) {
  FakeEtcd etcd;
  FakeEtcd other;
  etcd.cluster = 0xe7;
  other.attached = true;
  Client client(InOrder({etcd.endpoint(), other.endpoint()}));
  ASSERT_TRUE(client.Range({}, {.endpoint = 0}).ok());
  const CallOptions own{.endpoint = 1, .metadata = {{"coppice-min-revision", "e7/1"}}};
  EXPECT_EQ(client.Range({}, own).status.code(), StatusCode::kFailedPrecondition);
  EXPECT_EQ(other.ranges, 1);
}

TEST(Client, AWatchGoesOnElsewhereWhereItStopped) {
  FakeEtcd one;
  FakeEtcd two;
  one.watch_until = 12;
  one.watch_breaks = true;
  two.watch_until = 14;
  Client client(InOrder({one.endpoint(), two.endpoint()}));
  const auto watcher = client.Watch({});
  etcdserverpb::WatchResponse response;
  ASSERT_TRUE(watcher->Next(response));
  EXPECT_TRUE(response.created());
  EXPECT_EQ(response.header().revision(), 10);
  for (std::int64_t revision = 11; revision <= 14; ++revision) {
    ASSERT_TRUE(watcher->Next(response));
    // The fragments of a revision come as one.
    ASSERT_EQ(response.events_size(), 2);
    EXPECT_EQ(response.events(0).kv().key(), "first");
    EXPECT_EQ(response.events(1).kv().key(), "second");
    EXPECT_EQ(response.events(0).kv().mod_revision(), revision);
  }
  EXPECT_EQ(two.watches, 1);
}

TEST(Client, CancelEndsAWatchThatWaits) {
  FakeEtcd etcd;
  Client client(InOrder({etcd.endpoint()}));
  const auto watcher = client.Watch({});
  etcdserverpb::WatchResponse response;
  ASSERT_TRUE(watcher->Next(response));
  auto next = std::async(std::launch::async, [&] { return watcher->Next(response); });
  watcher->Cancel();
  EXPECT_FALSE(next.get());
  EXPECT_EQ(watcher->status().code(), StatusCode::kCancelled);
}

TEST(Client, AStopTokenEndsAWatchThatWaits) {
  FakeEtcd etcd;
  Client client(InOrder({etcd.endpoint()}));
  std::stop_source stop;
  const auto watcher = client.Watch({}, {.stop = stop.get_token()});
  etcdserverpb::WatchResponse response;
  ASSERT_TRUE(watcher->Next(response));
  auto next = std::async(std::launch::async, [&] { return watcher->Next(response); });
  stop.request_stop();
  EXPECT_FALSE(next.get());
  EXPECT_EQ(watcher->status().code(), StatusCode::kCancelled);
}

TEST(Client, AStopTokenEndsRetriesAndPreventsLaterCalls) {
  FakeEtcd etcd;
  etcd.fail_reads = {grpc::StatusCode::UNAVAILABLE, "etcdserver: no leader"};
  Client client(InOrder({etcd.endpoint()}));
  std::stop_source stop;
  const CallOptions options{.timeout = 3600 * kSecond, .stop = stop.get_token()};
  auto read = std::async(std::launch::async, [&] { return client.Range({}, options); });
  while (etcd.ranges == 0) std::this_thread::yield();
  stop.request_stop();
  EXPECT_EQ(read.get().status.code(), StatusCode::kCancelled);
  EXPECT_EQ(client.Put({}, options).outcome, Outcome::kNotDone);
  EXPECT_EQ(etcd.puts, 0);
}

TEST(Client, WithoutRetryTheFirstFailureIsFinal) {
  FakeEtcd one;
  FakeEtcd two;
  one.fail_reads = {grpc::StatusCode::UNAVAILABLE, "etcdserver: no leader"};
  Client client(InOrder({one.endpoint(), two.endpoint()}));
  EXPECT_EQ(MessageOf(client.Range({}, {.retry = false}).status), "etcdserver: no leader");
  EXPECT_EQ(one.ranges + two.ranges, 1);
}

TEST(Client, ACallEndsAtItsDeadlineThoughItsServerIsSilent) {
  FakeEtcd etcd;
  Client client(InOrder({etcd.endpoint()}));
  CallOptions hurried;
  // On a busy machine a short deadline can pass before the server has created the watch.
  for (Micros timeout = 50 * kMillisecond; timeout < 20 * kSecond; timeout *= 2) {
    hurried.timeout = timeout;
    etcdserverpb::WatchResponse response;
    const auto watcher = client.Watch({}, hurried);
    if (!watcher->Next(response)) continue;
    EXPECT_FALSE(watcher->Next(response));
    EXPECT_EQ(watcher->status().code(), StatusCode::kDeadlineExceeded);
    return;
  }
  FAIL() << "the watch was never created";
}

}  // namespace
}  // namespace coppice::client
