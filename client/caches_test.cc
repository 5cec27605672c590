#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <string>

#include "client/client.h"
#include "client/rpc_calls.h"

// The caches' driver against a grpc++ server in this process. test/e2e/clients/caches.py has the
// faults of real servers.

namespace coppice::client {
namespace {

// MuteWatchServer has no keys. Its watches answer nothing after their creation, so a cache stays
// below a floor that was raised. A watch of the key "p/announced" gets one event.
class MuteWatchServer final : public etcdserverpb::KV::Service,
                              public etcdserverpb::Watch::Service,
                              public etcdserverpb::Auth::Service {
 public:
  MuteWatchServer() {
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(static_cast<etcdserverpb::KV::Service*>(this));
    builder.RegisterService(static_cast<etcdserverpb::Watch::Service*>(this));
    builder.RegisterService(static_cast<etcdserverpb::Auth::Service*>(this));
    server_ = builder.BuildAndStart();
  }
  ~MuteWatchServer() override { server_->Shutdown(std::chrono::system_clock::now()); }

  ClientOptions Options(std::vector<CacheOptions> caches) const {
    for (CacheOptions& cache : caches) cache.max_age = 3600 * kSecond;
    return {.endpoints = {"127.0.0.1:" + std::to_string(port_)},
            .timeout = 60 * kSecond,
            .attempt_timeout = 60 * kSecond,
            .caches = std::move(caches)};
  }

  grpc::Status Range(grpc::ServerContext*, const etcdserverpb::RangeRequest* request,
                     etcdserverpb::RangeResponse* reply) override {
    if (request->key() == "denied/") return {grpc::StatusCode::PERMISSION_DENIED, "denied"};
    reply->mutable_header()->set_revision(revision);
    return grpc::Status::OK;
  }
  grpc::Status DeleteRange(grpc::ServerContext*, const etcdserverpb::DeleteRangeRequest*,
                           etcdserverpb::DeleteRangeResponse* reply) override {
    reply->mutable_header()->set_revision(++revision);
    return grpc::Status::OK;
  }
  grpc::Status Authenticate(grpc::ServerContext*, const etcdserverpb::AuthenticateRequest*,
                            etcdserverpb::AuthenticateResponse* reply) override {
    reply->set_token(++logins == 1 ? "expired" : "valid");
    return grpc::Status::OK;
  }
  grpc::Status Watch(grpc::ServerContext* context,
                     grpc::ServerReaderWriter<etcdserverpb::WatchResponse,
                                              etcdserverpb::WatchRequest>* stream) override {
    etcdserverpb::WatchRequest request;
    stream->Read(&request);
    const std::string key = request.create_request().key();
    etcdserverpb::WatchResponse response;
    response.mutable_header()->set_revision(key == "p/q/" ? revision + 5 : revision.load());
    response.set_created(true);
    const auto token = context->client_metadata().find("token");
    if (token != context->client_metadata().end() && token->second == "expired") {
      response.set_canceled(true);
      response.set_cancel_reason("etcdserver: invalid auth token");
    }
    context->AddInitialMetadata("coppice-history", "h");
    if (key != "hung/") stream->Write(response);
    if (key == "p/announced") {
      response.set_created(false);
      mvccpb::KeyValue& kv = *response.add_events()->mutable_kv();
      kv.set_key(key);
      kv.set_mod_revision(++revision);
      stream->Write(response);
    }
    while (stream->Read(&request)) {
    }
    return grpc::Status::CANCELLED;
  }

  std::atomic<std::int64_t> revision{10};
  std::atomic<int> logins{0};

 private:
  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;
};

bool IsCached(Client& client, const std::string& key, const CallOptions& options = {}) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_serializable(true);
  return client.Range(request, options).served.consistency == "cache";
}

TEST(Caches, AHitAdvancesTheSessionButTheCachesOwnCallsDoNot) {
  MuteWatchServer server;
  Client client(server.Options({{.prefix = "p/"}}));
  ASSERT_TRUE(client.WaitForCache("p/").ok());
  EXPECT_TRUE(IsCached(client, "p/a", {.in_session = false}));
  EXPECT_EQ(client.session().revision(), 0);
  EXPECT_TRUE(IsCached(client, "p/a"));
  EXPECT_EQ(client.session().revision(), 10);
  EXPECT_FALSE(IsCached(client, "q"));
  EXPECT_EQ(client.cache_stats("p/").hits, 2U);
  EXPECT_EQ(client.cache_stats("p/").misses, 0U);
}

TEST(Caches, TheCallsOfRecipesCountByTheirKeys) {
  MuteWatchServer server;
  Client client(server.Options({{.prefix = "p/"}}));
  ASSERT_TRUE(client.WaitForCache("p/").ok());
  Attempts attempts;
  ASSERT_TRUE(DeleteKey(client, "jobs/1", {}, attempts).ok());
  EXPECT_TRUE(IsCached(client, "p/a"));
  ASSERT_TRUE(DeleteKey(client, "p/1", {}, attempts).ok());
  EXPECT_FALSE(IsCached(client, "p/a"));
  EXPECT_EQ(client.cache_stats("p/").misses, 1U);
}

TEST(Caches, ACallWithUnknownKeysCountsForAllOfThem) {
  MuteWatchServer server;
  Client client(server.Options({{.prefix = "p/"}}));
  ASSERT_TRUE(client.WaitForCache("p/").ok());
  client.Call<v3lockpb::UnlockResponse>(Kind::kMutation, {},
                                        [&](const Stubs&, grpc::ClientContext&, auto& reply) {
                                          reply.mutable_header()->set_revision(++server.revision);
                                          return grpc::Status::OK;
                                        });
  EXPECT_FALSE(IsCached(client, "p/a"));
}

TEST(Caches, AWatchedEventCounts) {
  MuteWatchServer server;
  Client client(server.Options({{.prefix = "p/"}}));
  ASSERT_TRUE(client.WaitForCache("p/").ok());
  etcdserverpb::WatchCreateRequest create;
  create.set_key("p/announced");
  const auto watcher = client.Watch(create);
  etcdserverpb::WatchResponse response;
  ASSERT_TRUE(watcher->Next(response));
  EXPECT_TRUE(IsCached(client, "p/a"));
  ASSERT_TRUE(watcher->Next(response));
  EXPECT_FALSE(IsCached(client, "p/a"));
}

TEST(Caches, AHitCountsForAnOverlappingCache) {
  MuteWatchServer server;
  Client client(server.Options({{.prefix = "p/q/"}, {.prefix = "p/"}, {.prefix = "r/"}}));
  for (const char* prefix : {"p/q/", "p/", "r/"}) ASSERT_TRUE(client.WaitForCache(prefix).ok());
  EXPECT_TRUE(IsCached(client, "p/a"));
  EXPECT_TRUE(IsCached(client, "p/q/a"));  // at a later revision
  server.revision += 5;
  EXPECT_FALSE(IsCached(client, "p/a"));
  EXPECT_TRUE(IsCached(client, "r/a"));
}

TEST(Caches, TheWatchLogsInAgainIfItsTokenIsRefused) {
  MuteWatchServer server;
  ClientOptions options = server.Options({{.prefix = "p/"}});
  options.credentials = {.user = "web", .password = "secret"};
  Client client(options);
  EXPECT_TRUE(client.WaitForCache("p/").ok());
  EXPECT_EQ(server.logins, 2);
}

TEST(Caches, TheCallbackCanReadItsChange) {
  MuteWatchServer server;
  std::promise<Client*> constructed;
  std::promise<bool> cached;
  const auto on_change = [&](const CacheChange& change) {
    cached.set_value(change.reloaded && IsCached(*constructed.get_future().get(), "p/a"));
  };
  Client client(server.Options({{.prefix = "p/", .on_change = on_change}}));
  constructed.set_value(&client);
  EXPECT_TRUE(cached.get_future().get());
}

TEST(Caches, WaitingNamesWhatPreventsTheLoad) {
  MuteWatchServer server;
  ClientOptions options =
      server.Options({{.prefix = "denied/"}, {.prefix = "hung/"}, {.prefix = "ageless/"}});
  options.caches.back().max_age = 0;
  Client client(options);
  EXPECT_EQ(client.WaitForCache("denied/").code(), StatusCode::kPermissionDenied);
  EXPECT_EQ(client.WaitForCache("ageless/").code(), StatusCode::kInvalidArgument);
  EXPECT_EQ(client.WaitForCache("unknown/").code(), StatusCode::kNotFound);
  EXPECT_EQ(client.cache_stats("unknown/").error.code(), StatusCode::kNotFound);
  EXPECT_EQ(client.WaitForCache("hung/", {.timeout = 1}).code(), StatusCode::kDeadlineExceeded);
  std::stop_source stop;
  auto waited = std::async(
      std::launch::async, [&] { return client.WaitForCache("hung/", {.stop = stop.get_token()}); });
  stop.request_stop();
  EXPECT_EQ(waited.get().code(), StatusCode::kCancelled);
}

}  // namespace
}  // namespace coppice::client
