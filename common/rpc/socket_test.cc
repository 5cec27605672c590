#include "common/rpc/socket.h"

#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <memory>
#include <set>
#include <string>

#include "common/io/thread_cpu.h"

namespace coppice::rpc {
namespace {

// Works for a millisecond on whatever it is given.
struct SlowUser final : Socket::User {
  bool OnBytes(std::string_view bytes) override {
    const Micros until = io::ThreadCpu() + kMillisecond;
    while (io::ThreadCpu() < until) {
    }
    received += bytes;
    turns_with_input.insert(turn);
    return true;
  }
  void Produce(std::string& /*out*/, std::size_t /*size_max*/,
               Insertions* /*insertions*/) override {}
  bool Finished() override { return false; }
  void OnClosed(std::string_view /*reason*/) override { loop.Stop(); }

  io::Loop loop{"test"};
  int turn = 0;
  std::set<int> turns_with_input;
  std::string received;
};

TEST(Socket, InputThatTakesLongIsSpreadOverTurnsAndComesWholeBeforeTheEnd) {
  std::array<int, 2> pair{};
  ASSERT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair.data()), 0);
  std::string sent;
  for (int i = 0; sent.size() < (80U << 10); ++i) sent += std::to_string(i);
  ASSERT_EQ(::write(pair[0], sent.data(), sent.size()), std::ssize(sent));
  ::close(pair[0]);
  SlowUser user;
  user.loop.SetQuiescence([&](bool /*blocking*/) { ++user.turn; });
  const auto socket =
      std::make_shared<Socket>(user.loop, io::Stream(pair[1]), user, Socket::Side::kServer);
  user.loop.Post([&] { socket->Start(); });
  user.loop.Run();
  EXPECT_EQ(user.received, sent);
  EXPECT_GE(user.turns_with_input.size(), 30U);
}

}  // namespace
}  // namespace coppice::rpc
