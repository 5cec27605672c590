// Plain HTTP clients: what they have over HTTP/1.1 they have over HTTP/2.
#include "common/rpc/http/plain_streams.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/base/budget.h"
#include "common/rpc/testing/plain_text.h"
#include "common/rpc/testing/raw_client.h"
#include "common/rpc/testing/test_service.h"

namespace coppice::rpc {
namespace {

using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::StartsWith;

constexpr std::uint8_t kFlagEndHeaders = NGHTTP2_FLAG_END_HEADERS;
constexpr std::uint8_t kFlagEndStream = NGHTTP2_FLAG_END_STREAM;

struct PlainStreams : testing::Test {
  explicit PlainStreams(Micros patience = ServerOptions().patience) {
    options.transcoder = &text;
    options.patience = patience;
    options.message_bytes_max = 20'000;
    options.memory = &budget;
    options.client_bytes_max = 1U << 20;
    server = std::make_unique<TestServer>(options);
    client = std::make_unique<RawClient>(server->port());
    client->Handshake();
    // The client takes as much as comes.
    client->SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4\x7f\xff\xff\xff", 6));
    client->SendFrame(NGHTTP2_WINDOW_UPDATE, 0, 0, std::string("\x70\0\0\0", 4));
  }
  ~PlainStreams() override {
    EXPECT_TRUE(client->Alive());
    EXPECT_TRUE(TestServer::Eventually([this] { return server->Calls() == 0; }));
  }
  // HEADERS, and the body in DATA if there is one.
  void Ask(std::string_view method, std::string_view path, std::string_view body = {},
           std::vector<std::pair<std::string, std::string>> extra = {}) {
    stream += 2;
    extra.insert(extra.begin(), {{":method", std::string(method)},
                                 {":scheme", "http"},
                                 {":path", std::string(path)},
                                 {":authority", "a"}});
    const int end = body.empty() ? kFlagEndStream : 0;
    client->SendFrame(NGHTTP2_HEADERS, static_cast<std::uint8_t>(kFlagEndHeaders | end), stream,
                      client->Block(extra));
    for (; !body.empty(); body.remove_prefix(std::min<std::size_t>(body.size(), 16'000))) {
      client->SendFrame(NGHTTP2_DATA, body.size() <= 16'000 ? kFlagEndStream : 0, stream,
                        body.substr(0, 16'000));
    }
  }
  std::map<std::string, std::string> Answer() { return client->AwaitAnswer(stream); }

  PlainText text;
  Budget budget{64U << 20};
  ServerOptions options;
  std::unique_ptr<TestServer> server;
  std::unique_ptr<RawClient> client;
  std::int32_t stream = -1;
};

TEST_F(PlainStreams, APostCallsAMethod) {
  Ask("POST", "/v3/Unary", "hello", {{"content-type", "application/json"}});
  auto answer = Answer();
  EXPECT_EQ(answer[":status"], "200");
  EXPECT_EQ(answer["content-type"], "application/json");
  EXPECT_EQ(answer["content-length"], "5");
  EXPECT_EQ(answer["data"], "hello");

  Ask("POST", "/v3/Unary", "metadata", {{"grpc-metadata-coppice-consistency", "bounded"}});
  EXPECT_THAT(Answer()["data"], HasSubstr("bounded"));
  const std::string large(25'000, 'x');
  Ask("POST", "/v3/Unary", large);
  EXPECT_TRUE(Answer()["data"] == large);
}

TEST_F(PlainStreams, AStreamIsALineForEachMessage) {
  Ask("POST", "/v3/ServerStream", "3");
  EXPECT_EQ(Answer()["data"], "0\n1\n2\n");
  Ask("POST", "/v3/Flood", "3000000");
  EXPECT_GE(Answer()["data"].size(), 3'000'000U) << "as fast as the client takes it";
}

TEST_F(PlainStreams, ErrorsHaveAStatusAndAText) {
  const auto expect = [this](std::string_view status, std::string_view said) {
    auto answer = Answer();
    EXPECT_EQ(answer[":status"], status) << said;
    EXPECT_THAT(answer["data"], HasSubstr(said));
  };
  Ask("POST", "/v3/Unary", "fail");
  expect("400", "error: ");
  Ask("POST", "/v3/Unary", "bad");
  expect("400", "a bad body");
  Ask("POST", "/v3/Nothing", "x");
  expect("400", "Not Found");
  Ask("POST", "/v3/Never", "x", {{"grpc-timeout", "50m"}});
  expect("504", "deadline exceeded");
  Ask("PUT", "/v3/Unary", "x");
  expect("405", "");
}

TEST_F(PlainStreams, PagesAreThere) {
  Ask("GET", "/query?a=1");
  auto answer = Answer();
  EXPECT_EQ(answer[":status"], "200");
  EXPECT_THAT(answer["data"], HasSubstr("a=1"));
  const std::string length = answer["content-length"];
  Ask("HEAD", "/query?a=1");
  answer = Answer();
  EXPECT_EQ(answer[":status"], "200");
  EXPECT_EQ(answer["content-length"], length);
  EXPECT_EQ(answer["data"], "");
}

// Beyond a bound a client's requests are refused, whether it takes the answers or not.
TEST_F(PlainStreams, WhatAClientMakesTheServerHoldIsBounded) {
  for (const bool takes : {true, false}) {
    RawClient greedy(server->port());
    greedy.Handshake();
    if (!takes) greedy.SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4\0\0\0\0", 6));
    for (std::int32_t id = 1; id < 401; id += 2) {
      greedy.SendFrame(NGHTTP2_HEADERS, kFlagEndHeaders, id,
                       greedy.Block({{":method", "POST"},
                                     {":scheme", "http"},
                                     {":path", "/v3/Unary"},
                                     {":authority", "a"}}));
      greedy.SendFrame(NGHTTP2_DATA, 0, id, std::string(16'000, 'x'));
    }
    if (takes) {
      EXPECT_THAT(greedy.AwaitAnswer(399)["data"], HasSubstr("exceeds its memory budget"));
    } else {
      EXPECT_TRUE(TestServer::Eventually([&] { return server->Calls() == 200; }));
    }
    EXPECT_LT(budget.used(), 3U << 20);
    EXPECT_TRUE(client->Alive());
  }
}

struct ImpatientPlainStreams : PlainStreams {
  ImpatientPlainStreams() : PlainStreams(300 * kMillisecond) {}
};

TEST_F(ImpatientPlainStreams, ABodyThatIsTooLargeOrNeverWholeIsRefused) {
  stream += 2;
  const auto begin = [this] {
    client->SendFrame(NGHTTP2_HEADERS, kFlagEndHeaders, stream,
                      client->Block({{":method", "POST"},
                                     {":scheme", "http"},
                                     {":path", "/v3/Unary"},
                                     {":authority", "a"}}));
  };
  begin();
  client->SendFrame(NGHTTP2_DATA, 0, stream, "half");
  auto answer = Answer();
  EXPECT_EQ(answer[":status"], "504");
  EXPECT_THAT(answer["data"], HasSubstr("did not arrive whole in time"));
  client->Cork();
  Ask("POST", "/v3/Unary", std::string(40'000, 'x'));
  client->Uncork();
  EXPECT_EQ(Answer()[":status"], "413");
}

TEST_F(PlainStreams, AClientThatGoesAwayEndsItsCall) {
  Ask("POST", "/v3/Never", "x");
  EXPECT_TRUE(TestServer::Eventually([this] { return server->counts().messages == 1; }));
  client->SendFrame(NGHTTP2_RST_STREAM, 0, stream, std::string("\0\0\0\x8", 4));
  EXPECT_TRUE(TestServer::Eventually([this] { return server->counts().done == 1; }));
}

}  // namespace
}  // namespace coppice::rpc
