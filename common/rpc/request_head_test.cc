// The server validates requests itself (RFC 9113, section 8), and must reject what nghttp2 would,
// except for the values that etcd accepts in gRPC requests.
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/rpc/testing/raw_client.h"
#include "common/rpc/testing/test_service.h"

namespace coppice::rpc {
namespace {

using HeaderList = std::vector<std::pair<std::string, std::string>>;

constexpr std::uint8_t kLastBlock = NGHTTP2_FLAG_END_HEADERS | NGHTTP2_FLAG_END_STREAM;

// Whether a server session with nghttp2's own validation takes the request, which has no body.
bool Nghttp2Accepts(const HeaderList& fields) {
  std::string block;
  for (const auto& [name, value] : fields) {
    block.append(1, '\0').append(1, static_cast<char>(name.size())).append(name);
    block.append(1, static_cast<char>(value.size())).append(value);
  }
  std::string input(kPreface);
  input += {0, 0, 0, NGHTTP2_SETTINGS, 0, 0, 0, 0, 0};
  input += {0, static_cast<char>(block.size() >> 8), static_cast<char>(block.size())};
  input += {NGHTTP2_HEADERS, kLastBlock, 0, 0, 0, 1};
  input += block;
  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_session_callbacks_new(&callbacks);
  nghttp2_session_callbacks_set_on_frame_recv_callback(
      callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* accepted) {
        *static_cast<bool*>(accepted) = frame->hd.type == NGHTTP2_HEADERS;
        return 0;
      });
  // Some versions would otherwise skip an invalid field.
  nghttp2_session_callbacks_set_on_invalid_header_callback2(
      callbacks,
      [](nghttp2_session*, const nghttp2_frame*, nghttp2_rcbuf*, nghttp2_rcbuf*, std::uint8_t,
         void*) -> int { return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE; });
  bool accepted = false;
  nghttp2_session* session = nullptr;
  nghttp2_session_server_new(&session, callbacks, &accepted);
  nghttp2_session_mem_recv(session, reinterpret_cast<const std::uint8_t*>(input.data()),
                           input.size());
  nghttp2_session_del(session);
  nghttp2_session_callbacks_del(callbacks);
  return accepted;
}

// Replaces the values that only a gRPC request may have with ones that HTTP allows.
HeaderList WithoutGrpcExceptions(HeaderList fields) {
  const HeaderList::value_type grpc{"content-type", "application/grpc"};
  if (std::find(fields.begin(), fields.end(), grpc) == fields.end()) return fields;
  for (auto& [name, value] : fields) {
    const bool host = name == ":authority" || name == "host";
    const bool control = value.find_first_of(std::string_view("\r\0", 2)) != std::string::npos;
    const bool padded = !name.starts_with(':') && (value == " a" || value == "a\t");
    if ((host && !control) || padded) value = "a";
  }
  return fields;
}

// A valid request with up to three fields removed, changed or added.
HeaderList MutatedRequest(Rng& rng) {
  static const std::vector<std::string> kNames = {":method",
                                                  ":scheme",
                                                  ":path",
                                                  ":authority",
                                                  ":status",
                                                  ":protocol",
                                                  ":",
                                                  "",
                                                  "host",
                                                  "te",
                                                  "content-length",
                                                  "connection",
                                                  "keep-alive",
                                                  "upgrade",
                                                  "proxy-connection",
                                                  "transfer-encoding",
                                                  "token",
                                                  "Token",
                                                  "a b",
                                                  "other",
                                                  "coppice-X",
                                                  "hasleader",
                                                  "grpc-metadata-te"};
  static const std::vector<std::string> kValues = {"",        "GET",
                                                   "CONNECT", "OPTIONS",
                                                   "HTTPS",   "a+b",
                                                   "*",       "/",
                                                   "/a b",    "0",
                                                   "1",       "-0",
                                                   "+0",      "Trailers",
                                                   " a",      "a\t",
                                                   "a\r\nb",  std::string("a\0b", 3),
                                                   "\xff",    "18446744073709551616"};
  static const std::vector<HeaderList> kValid = {
      {{":method", "POST"},
       {":scheme", "http"},
       {":path", "/test.Echo/Unary"},
       {":authority", "test"},
       {"content-type", "application/grpc"},
       {"te", "trailers"}},
      {{":method", "OPTIONS"},
       {":scheme", "http"},
       {":path", "*"},
       {"host", "test"},
       {"content-length", "0"}},
      {{":method", "CONNECT"}, {":authority", "test"}, {"other", ""}}};
  HeaderList fields = kValid[rng.Below(kValid.size())];
  for (auto changes = rng.Below(4); changes > 0; --changes) {
    const auto at = fields.begin() + static_cast<int>(rng.Below(fields.size()));
    const std::string& value = kValues[rng.Below(kValues.size())];
    if (rng.Chance(0.2)) {
      fields.erase(at);
    } else if (rng.Chance(0.4)) {
      at->second = value;
    } else {
      const auto before = rng.Chance(0.5) ? at : fields.end();
      fields.emplace(before, kNames[rng.Below(kNames.size())], value);
    }
  }
  return fields;
}

class RequestHeadTest : public ::testing::Test {
 protected:
  RequestHeadTest() { client_.Handshake(); }
  ~RequestHeadTest() override {
    EXPECT_TRUE(TestServer::Eventually([this] { return server_.Calls() == 0; }));
  }

  void Begin(const HeaderList& extra, std::string_view message, bool end_stream) {
    stream_ += 2;
    client_.Cork();
    client_.SendRequest(stream_, "/test.Echo/Unary", false, extra);
    client_.SendMessage(stream_, message, end_stream);
    client_.Uncork();
  }
  bool IsResetAsMalformed() {
    auto answer = client_.AwaitAnswer(stream_);
    EXPECT_FALSE(answer.contains("closed"));
    return answer["rst"] == std::to_string(NGHTTP2_PROTOCOL_ERROR);
  }

  TestServer server_;
  RawClient client_{server_.port()};
  std::int32_t stream_ = -1;
};

// One connection carries all requests, so fields are also met again, moved and evicted.
TEST_F(RequestHeadTest, RejectsTheSameRequestsAsNghttp2) {
  client_.SendFrame(NGHTTP2_WINDOW_UPDATE, 0, 0, std::string_view("\x10\0\0\0", 4));
  Rng rng(1);
  for (int i = 0; i < 4000; ++i) {
    const HeaderList fields = MutatedRequest(rng);
    for (int repeat = 0; repeat < 2; ++repeat) {
      stream_ += 2;
      client_.SendFrame(NGHTTP2_HEADERS, kLastBlock, stream_, client_.Block(fields));
      ASSERT_NE(IsResetAsMalformed(), Nghttp2Accepts(WithoutGrpcExceptions(fields)))
          << ::testing::PrintToString(fields);
    }
  }
}

TEST_F(RequestHeadTest, TheBodyMustMatchItsContentLength) {
  for (const int length : {0, 7, 8, 9}) {
    Begin({{"content-length", std::to_string(length)}}, "abc", true);
    EXPECT_EQ(IsResetAsMalformed(), length != 8) << length;
  }
  Begin({}, "a body without a length", true);
  EXPECT_FALSE(IsResetAsMalformed());
}

TEST_F(RequestHeadTest, TrailersEndTheStreamAndHaveOnlyRegularFields) {
  const auto rejects = [this](const std::string& name, std::uint8_t flags) {
    Begin({}, "abc", false);
    client_.SendFrame(NGHTTP2_HEADERS, flags, stream_, client_.Block({{name, "/"}}));
    return IsResetAsMalformed();
  };
  EXPECT_TRUE(rejects("other", NGHTTP2_FLAG_END_HEADERS));
  EXPECT_TRUE(rejects(":path", kLastBlock));
  EXPECT_TRUE(rejects("Other", kLastBlock));
  EXPECT_FALSE(rejects("other", kLastBlock));
}

TEST_F(RequestHeadTest, ARequestNeverGetsTheMetadataOfAnEarlierOne) {
  Rng rng(2);
  for (int i = 0; i < 300; ++i) {
    HeaderList extra(rng.Chance(0.7) ? 0 : rng.Below(12), {"other", std::to_string(i)});
    const std::string token(rng.Below(3) * 150, static_cast<char>('a' + rng.Below(20)));
    const bool sent = rng.Chance(0.8);
    extra.emplace_back(sent ? "token" : "taken", token);
    Begin(extra, "metadata", true);
    auto answer = client_.AwaitAnswer(stream_);
    ASSERT_EQ(answer["data"].substr(5), "|||" + (sent ? token : "") + "|||");
    ASSERT_EQ(answer["coppice-staleness"], "12ms");
  }
}

}  // namespace
}  // namespace coppice::rpc
