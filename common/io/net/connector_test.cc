#include "common/io/net/connector.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <future>
#include <optional>

#include "common/io/listen.h"

namespace coppice::io {
namespace {

using boost::asio::ip::make_address;
using ::testing::HasSubstr;

// A name service in which names that begin with "stuck" get no answer while the test runs. The
// others stand for 127.0.0.2 and 127.0.0.1, or fail as `failure` says.
struct MockNames {
  Resolved Lookup(const std::string& name) {
    if (name.starts_with("stuck") || failure == StatusCode::kDeadlineExceeded) {
      std::shared_future<void>{test_over}.wait();
    }
    if (failure != StatusCode::kOk) return MakeStatus(failure, "mock failure");
    return std::vector{make_address("127.0.0.2"), make_address("127.0.0.1")};
  }
  std::shared_future<void> test_over;
  std::atomic<StatusCode> failure = StatusCode::kOk;
};

struct Connecting : ::testing::Test {
  Connecting() { names->test_over = test_over.get_future(); }

  // Runs the loop until the connector's next event.
  void Connect(const std::vector<HostPort>& addresses, Micros timeout = 30 * kSecond) {
    reached.clear();
    Connector::Events events;
    events.on_connected = [this](Stream stream, const HostPort&) {
      reached.push_back(stream.remote().host);
      if (reject) return connector->Reject();
      loop.Stop();
    };
    events.on_failed = [this](const Connector::Failure& why) {
      failure = why;
      connector.reset();
      loop.Stop();
    };
    connector.emplace(loop, resolver, addresses, timeout, events);
    loop.Run();
  }
  Resolved Resolve(const std::string& name) {
    Resolved result;
    const auto request = resolver.Resolve(loop, name, [&](const Resolved& answer) {
      result = answer;
      loop.Stop();
    });
    loop.Run();
    return result;
  }
  std::unique_ptr<ListenSocket> Listen(const HostPort& address) {
    return ListenSocket::Open(address).value();
  }

  std::promise<void> test_over;  // destroyed last: look-ups outlive the resolver and the loop
  std::shared_ptr<MockNames> names = std::make_shared<MockNames>();
  Loop loop{"test"};
  Resolver resolver{[mock = names](const std::string& name) { return mock->Lookup(name); }};
  std::unique_ptr<ListenSocket> server = Listen({"127.0.0.1", 0});
  const std::uint16_t port = server->port();
  std::optional<Connector> connector;
  bool reject = false;
  std::vector<std::string> reached;
  Connector::Failure failure;
};

TEST_F(Connecting, AStuckNameBlocksNeitherLiteralsNorOtherNames) {
  for (const char* host : {"127.0.0.1", "good"}) {
    Connect({{"stuck", port}, {host, port}});
    EXPECT_THAT(reached, ::testing::ElementsAre("127.0.0.1")) << host;
  }
}

TEST_F(Connecting, AnAddressThatDropsPacketsIsOvertaken) {
  const auto full = Listen({"127.0.0.2", port});
  ASSERT_EQ(::listen(full->descriptor(), 0), 0);
  boost::asio::io_context context;
  boost::asio::ip::tcp::socket filler(context);
  filler.connect({make_address("127.0.0.2"), port});
  Connect({{"good", port}});
  EXPECT_THAT(reached, ::testing::ElementsAre("127.0.0.1"));
}

TEST_F(Connecting, AHangingHandshakeIsOvertaken) {
  const auto hung = Listen({"127.0.0.2", port});
  Connect({{"good", port}});
  loop.Run();
  EXPECT_THAT(reached, ::testing::ElementsAre("127.0.0.2", "127.0.0.1"));
}

TEST_F(Connecting, FailsOnceEveryHandshakeHas) {
  const auto other = Listen({"127.0.0.2", port});
  reject = true;
  Connect({{"good", port}});
  EXPECT_EQ(reached.size(), 2U);
  EXPECT_THAT(failure.causes, HasSubstr("handshake"));
  EXPECT_FALSE(failure.refused);
}

TEST_F(Connecting, IsRefusedOnlyIfNoAddressIsInDoubt) {
  server.reset();
  Connect({{"good", port}});
  EXPECT_TRUE(failure.refused);
  Connect({{"127.0.0.1", port}, {"stuck", 1}}, 10 * kMillisecond);
  EXPECT_FALSE(failure.refused);
  EXPECT_THAT(failure.causes, HasSubstr("stuck:1: the DNS look-up timed out"));
}

TEST_F(Connecting, KnownAddressesOutliveAFailingOrSilentNameService) {
  const Resolved first = Resolve("good");
  ASSERT_TRUE(first.ok());
  for (const StatusCode code : {StatusCode::kUnavailable, StatusCode::kDeadlineExceeded}) {
    names->failure = code;
    EXPECT_TRUE(Resolve("good") == first);
  }
}

TEST_F(Connecting, ADeletedNameLosesItsAddresses) {
  ASSERT_TRUE(Resolve("good").ok());
  names->failure = StatusCode::kNotFound;
  // On a busy machine the known addresses may come before the answer.
  int tries = 0;
  while (Resolve("good").ok()) ASSERT_LT(++tries, 100);
  names->failure = StatusCode::kUnavailable;
  EXPECT_FALSE(Resolve("good").ok());
}

TEST_F(Connecting, LookupsOfOneNameAreSharedAndAllAreBounded) {
  const auto abandon = [this](const std::string& name) {
    resolver.Resolve(loop, name, [](const Resolved&) { ADD_FAILURE(); }).reset();
  };
  for (std::size_t i = 0; i < 2 * Resolver::kLookupsMax; ++i) abandon("stuck");
  EXPECT_TRUE(Resolve("good").ok());
  for (std::size_t i = 0; i < Resolver::kLookupsMax; ++i) abandon("stuck" + std::to_string(i));
  EXPECT_THAT(Resolve("new").status().ToString(), HasSubstr("too many"));
  EXPECT_TRUE(Resolve("good").ok());
}

}  // namespace
}  // namespace coppice::io
