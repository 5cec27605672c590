#include "common/process/listen_check.h"

#include <gtest/gtest.h>

#include <string>

#include "common/io/listen.h"

namespace coppice::process {
namespace {

// A port of this machine that somebody listens on for as long as this lives.
struct Taken {
  std::unique_ptr<io::ListenSocket> socket = *io::ListenSocket::Open({"127.0.0.1", 0});
  api::Url url{"127.0.0.1", socket->port()};
};

CommonFlags ClientsOn(const api::Url& url) {
  CommonFlags flags;
  flags.listen_client_urls = {{url, {}}};
  return flags;
}

const api::Url kAny{"127.0.0.1", 0};

TEST(ListenCheck, FreeAddressesAreFreeAfterwardsToo) {
  api::Url free;
  {
    const Taken taken;
    free = taken.url;
  }
  EXPECT_TRUE(CheckListening(ClientsOn(free), {kAny, kAny}).ok());
  EXPECT_TRUE(CheckListening(ClientsOn(kAny), {free}).ok());
}

TEST(ListenCheck, NamesTheAddressThatIsTakenWhicheverItIs) {
  const Taken taken;
  CommonFlags metrics = ClientsOn(kAny);
  metrics.listen_metrics_urls = {taken.url};
  for (const Status& status :
       {CheckListening(ClientsOn(taken.url), {}), CheckListening(ClientsOn(kAny), {taken.url}),
        CheckListening(metrics, {})}) {
    EXPECT_EQ(status.code(), StatusCode::kUnavailable);
    EXPECT_NE(MessageOf(status).find(std::to_string(taken.url.port)), std::string::npos);
  }
}

TEST(ListenCheck, AnAddressGivenTwiceIsNotAnotherProcess) {
  const Status status = CheckDistinctListeners(ClientsOn({"127.0.0.1", 4}), {{"127.0.0.1", 4}});
  EXPECT_NE(MessageOf(status).find("127.0.0.1:4"), std::string::npos) << MessageOf(status);
}

TEST(ListenCheck, TwoSchemesShareAPortOnlyWithinOneFlagAndConsistency) {
  const api::Url plain = Taken().url;
  const api::Url secure{plain.host, plain.port, true};
  CommonFlags flags = ClientsOn(plain);
  flags.listen_client_urls.push_back({secure, {}});
  EXPECT_TRUE(CheckDistinctListeners(flags, {}).ok());
  flags.listen_client_urls.back().default_consistency.mode = ReadMode::kSerializable;
  EXPECT_EQ(CheckDistinctListeners(flags, {}).code(), StatusCode::kInvalidArgument);
  flags = ClientsOn(secure);
  flags.listen.client_http_urls = {{plain, {}}};
  EXPECT_EQ(CheckDistinctListeners(flags, {}).code(), StatusCode::kInvalidArgument);
}

}  // namespace
}  // namespace coppice::process
