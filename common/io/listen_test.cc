#include "common/io/listen.h"

#include <gtest/gtest.h>
#include <netinet/tcp.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <filesystem>
#include <fstream>

namespace coppice::io {
namespace {

struct Listening : ::testing::Test {
  void TearDown() override { std::filesystem::remove(path); }

  boost::asio::io_context context;
  const std::string path = ::testing::TempDir() + "listen-" + std::to_string(getpid());
  const HostPort file{"unix:" + path, 0};
};

TEST_F(Listening, AcceptedConnectionsHaveKeepAlive) {
  const auto server = ListenSocket::Open({"127.0.0.1", 0}).value();
  boost::asio::ip::tcp::socket client(context);
  client.connect({boost::asio::ip::address_v4::loopback(), server->port()});
  boost::asio::ip::tcp::socket accepted(context, boost::asio::ip::tcp::v4(), server->Accept());
  const auto option = [&accepted](int level, int name) {
    int value = 0;
    socklen_t size = sizeof value;
    getsockopt(accepted.native_handle(), level, name, &value, &size);
    return value;
  };
  EXPECT_EQ(option(SOL_SOCKET, SO_KEEPALIVE), 1);
  EXPECT_EQ(option(IPPROTO_TCP, TCP_KEEPIDLE), 30);
  EXPECT_EQ(option(IPPROTO_TCP, TCP_KEEPINTVL), 30);
}

TEST_F(Listening, APortIsSharedOnlyOnRequest) {
  const auto first = ListenSocket::Open({"127.0.0.1", 0}, {.reuse_port = true}).value();
  EXPECT_FALSE(ListenSocket::Open({"127.0.0.1", first->port()}).ok());
  EXPECT_TRUE(ListenSocket::Open({"127.0.0.1", first->port()}, {.reuse_port = true}).ok());
}

TEST_F(Listening, ASocketFileIsReplacedOnlyOnceItsProcessIsGone) {
  using Local = boost::asio::local::stream_protocol;
  Local::acceptor other(context, Local::endpoint(path));
  EXPECT_FALSE(ListenSocket::Open(file).ok());
  other.close();
  ASSERT_TRUE(std::filesystem::is_socket(path));
  EXPECT_TRUE(ListenSocket::Open(file).ok());
  EXPECT_FALSE(std::filesystem::exists(path));
}

TEST_F(Listening, ARegularFileIsNeverReplaced) {
  std::ofstream(path) << "data";
  EXPECT_FALSE(ListenSocket::Open(file).ok());
  EXPECT_EQ(std::filesystem::file_size(path), 4U);
}

}  // namespace
}  // namespace coppice::io
