#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <thread>

#include "absl/synchronization/notification.h"
#include "client/client.h"

// Logins, against a grpc++ server in this process.

namespace coppice::client {
namespace {

// AuthServer has one user, and accepts only the token of the latest login.
class AuthServer final : public etcdserverpb::Auth::Service,
                         public etcdserverpb::KV::Service,
                         public etcdserverpb::Watch::Service {
 public:
  AuthServer() {
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(static_cast<etcdserverpb::Auth::Service*>(this));
    builder.RegisterService(static_cast<etcdserverpb::KV::Service*>(this));
    builder.RegisterService(static_cast<etcdserverpb::Watch::Service*>(this));
    server_ = builder.BuildAndStart();
  }
  ~AuthServer() override {
    release.Notify();
    server_->Shutdown(std::chrono::system_clock::now());
  }

  std::string endpoint() const { return "127.0.0.1:" + std::to_string(port_); }
  ClientOptions Options(Credentials credentials = {.user = "ann", .password = "pw"}) const {
    return {.endpoints = {endpoint()},
            .prefer = Prefer::kInOrder,
            .timeout = 60 * kSecond,
            .attempt_timeout = 60 * kSecond,
            .credentials = std::move(credentials)};
  }

  grpc::Status Authenticate(grpc::ServerContext* /*context*/,
                            const etcdserverpb::AuthenticateRequest* request,
                            etcdserverpb::AuthenticateResponse* reply) override {
    const int number = ++logins;
    if (number == 1) first_login.Notify();
    if (hangs) release.WaitForNotification();
    if (!enabled) return {grpc::FAILED_PRECONDITION, "etcdserver: authentication is not enabled"};
    if (request->name() != "ann" || request->password() != "pw") {
      return {grpc::INVALID_ARGUMENT, "etcdserver: authentication failed"};
    }
    if (!issues_dead_tokens) valid = number;
    reply->set_token("t" + std::to_string(number));
    return grpc::Status::OK;
  }

  grpc::Status Put(grpc::ServerContext* context, const etcdserverpb::PutRequest* /*request*/,
                   etcdserverpb::PutResponse* /*reply*/) override {
    grpc::Status status = Check(*context);
    if (status.ok()) ++puts;
    return status;
  }

  // Delivers one event, after which the token expires.
  grpc::Status Watch(grpc::ServerContext* context,
                     grpc::ServerReaderWriter<etcdserverpb::WatchResponse,
                                              etcdserverpb::WatchRequest>* stream) override {
    etcdserverpb::WatchRequest request;
    stream->Read(&request);
    etcdserverpb::WatchResponse response;
    response.set_created(true);
    if (const grpc::Status refusal = Check(*context); !refusal.ok()) {
      response.set_canceled(true);
      response.set_cancel_reason("rpc error: code = Any desc = " + refusal.error_message());
      stream->Write(response);
      stream->Read(&request);
      return grpc::Status::CANCELLED;
    }
    stream->Write(response);
    response.Clear();
    response.add_events()->mutable_kv()->set_mod_revision(
        request.create_request().start_revision());
    valid = 0;
    stream->Write(response);
    return {grpc::UNAVAILABLE, "the token has expired"};
  }

  std::atomic<bool> enabled{true};
  std::atomic<bool> permitted{true};
  std::atomic<bool> issues_dead_tokens{false};
  std::atomic<bool> hangs{false};  // in logins, until the server is destroyed
  std::atomic<int> valid{0};
  std::atomic<int> logins{0};
  std::atomic<int> puts{0};
  absl::Notification first_login;
  absl::Notification release;

 private:
  grpc::Status Check(const grpc::ServerContext& context) const {
    const auto token = context.client_metadata().find("token");
    const bool given = token != context.client_metadata().end();
    if (!enabled)
      return given ? grpc::Status(grpc::INTERNAL, "unexpected token") : grpc::Status::OK;
    if (!given) return {grpc::INVALID_ARGUMENT, "etcdserver: user name is empty"};
    if (token->second != "t" + std::to_string(valid)) {
      return {grpc::UNAUTHENTICATED, "etcdserver: invalid auth token"};
    }
    if (!permitted) return {grpc::PERMISSION_DENIED, "etcdserver: permission denied"};
    return grpc::Status::OK;
  }

  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;
};

etcdserverpb::WatchCreateRequest FromRevision(Revision revision) {
  etcdserverpb::WatchCreateRequest create;
  create.set_start_revision(revision);
  return create;
}

TEST(Login, HappensAtTheFirstCallAndOncePerExpiry) {
  AuthServer server;
  Client client(server.Options());
  EXPECT_EQ(server.logins, 0);
  for (int round = 1; round <= 3; ++round) {
    std::vector<std::jthread> threads(8);
    for (std::jthread& thread : threads) {
      thread = std::jthread([&client] { EXPECT_TRUE(client.Put({}).ok()); });
    }
    threads.clear();
    EXPECT_EQ(server.logins, round);
    EXPECT_EQ(server.puts, 8 * round);
    server.valid = 0;
  }
}

TEST(Login, AWrongPasswordIsTriedOnce) {
  AuthServer server;
  Client client(server.Options({.user = "ann", .password = "wrong"}));
  const auto put = client.Put({});
  EXPECT_EQ(put.outcome, Outcome::kNotDone);
  EXPECT_TRUE(put.login_failed);
  EXPECT_EQ(MessageOf(put.status), "etcdserver: authentication failed");
  const auto watcher = client.Watch({});
  etcdserverpb::WatchResponse response;
  EXPECT_FALSE(watcher->Next(response));
  EXPECT_TRUE(watcher->login_failed());
  EXPECT_EQ(server.logins, 2);
}

TEST(Login, NoTokenIsSentUntilAuthenticationIsEnabled) {
  AuthServer server;
  server.enabled = false;
  Client client(server.Options());
  EXPECT_TRUE(client.Put({}).ok());
  EXPECT_TRUE(client.Put({}).ok());
  EXPECT_EQ(server.logins, 1);
  server.enabled = true;
  EXPECT_TRUE(client.Put({}).ok());
  EXPECT_EQ(client.LogIn().reply, "t2");
}

TEST(Login, RetriesAreBounded) {
  AuthServer server;
  server.issues_dead_tokens = true;
  Client client(server.Options());
  EXPECT_EQ(client.Put({}).status.code(), StatusCode::kUnauthenticated);
  EXPECT_EQ(server.logins, 5);
  const auto watcher = client.Watch({});
  etcdserverpb::WatchResponse response;
  EXPECT_FALSE(watcher->Next(response));
  EXPECT_EQ(watcher->status().code(), StatusCode::kUnauthenticated);
  EXPECT_EQ(server.logins, 10);
}

TEST(Login, AGivenTokenIsSentAsItIs) {
  AuthServer server;
  server.valid = 9;
  EXPECT_TRUE(Client(server.Options({.token = "t9"})).Put({}).ok());
  EXPECT_TRUE(Client(server.Options()).Put({}, {.metadata = {{"token", "t9"}}}).ok());
  EXPECT_EQ(Client(server.Options({.token = "t8"})).Put({}).status.code(),
            StatusCode::kUnauthenticated);
  EXPECT_EQ(Client(server.Options({.token = "t9\n"})).Put({}).status.code(),
            StatusCode::kInvalidArgument);
  EXPECT_EQ(server.logins, 0);
}

TEST(Login, AWatchResumesWithANewToken) {
  AuthServer server;
  Client client(server.Options());
  const auto watcher = client.Watch(FromRevision(1));
  etcdserverpb::WatchResponse response;
  ASSERT_TRUE(watcher->Next(response));
  for (Revision revision = 1; revision <= 8; ++revision) {
    ASSERT_TRUE(watcher->Next(response));
    ASSERT_EQ(response.events_size(), 1);
    EXPECT_EQ(response.events(0).kv().mod_revision(), revision);
  }
  EXPECT_EQ(server.logins, 8);
}

TEST(Login, PermissionErrorsAreFinal) {
  AuthServer server;
  server.permitted = false;
  Client client(server.Options());
  EXPECT_EQ(client.Put({}).status.code(), StatusCode::kPermissionDenied);
  const auto watcher = client.Watch({});
  etcdserverpb::WatchResponse response;
  EXPECT_FALSE(watcher->Next(response));
  EXPECT_TRUE(response.canceled());
  EXPECT_EQ(watcher->status().code(), StatusCode::kPermissionDenied);
  EXPECT_EQ(server.logins, 1);
}

TEST(Login, AHangingLoginRespectsDeadlinesAndCancellation) {
  AuthServer server;
  server.hangs = true;
  Client client(server.Options());
  const auto watcher = client.Watch({});
  etcdserverpb::WatchResponse response;
  auto next = std::async(std::launch::async, [&] { return watcher->Next(response); });
  server.first_login.WaitForNotification();
  const auto put = client.Put({}, {.timeout = 50 * kMillisecond});
  EXPECT_EQ(put.status.code(), StatusCode::kDeadlineExceeded);
  EXPECT_EQ(put.outcome, Outcome::kNotDone);
  EXPECT_TRUE(MessageOf(put.status).ends_with("needs a quorum of voters")) << put.status;
  EXPECT_EQ(server.logins, 1);
  watcher->Cancel();
  EXPECT_FALSE(next.get());
  server.hangs = false;
  EXPECT_TRUE(client.Put({}).ok());
}

TEST(Login, AMutationLeavesAnEndpointWhoseLoginHangs) {
  AuthServer silent;
  silent.hangs = true;
  AuthServer server;
  ClientOptions options = silent.Options();
  options.endpoints.push_back(server.endpoint());
  options.attempt_timeout = 200 * kMillisecond;
  EXPECT_TRUE(Client(options).Put({}).ok());
  EXPECT_EQ(server.puts, 1);
}

}  // namespace
}  // namespace coppice::client
