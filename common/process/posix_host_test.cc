#include "common/process/posix_host.h"

#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstdlib>
#include <future>
#include <string>

namespace coppice::process {
namespace {

TEST(PosixHost, ClientsHaveWhatFilesAndOtherProcessesDoNotNeed) {
  EXPECT_EQ(ClientsOf(1024, /*has_store=*/true), 512U);
  EXPECT_EQ(ClientsOf(1024, /*has_store=*/false), 896U);
  EXPECT_EQ(ClientsOf(1'000'000, /*has_store=*/true), 1'000'000U - 4096);
  EXPECT_EQ(ClientsOf(96, /*has_store=*/true), 32U);
  EXPECT_EQ(ClientsOf(10, /*has_store=*/true), 8U);
}

TEST(PosixHost, TheSoftLimitOfOpenFilesBecomesTheHardOne) {
  rlimit files{};
  ASSERT_EQ(getrlimit(RLIMIT_NOFILE, &files), 0);
  const rlimit before = files;
  files.rlim_cur = files.rlim_max / 2;
  ASSERT_EQ(setrlimit(RLIMIT_NOFILE, &files), 0);
  PosixHost host;
  ASSERT_EQ(getrlimit(RLIMIT_NOFILE, &files), 0);
  EXPECT_EQ(files.rlim_cur, files.rlim_max);
  EXPECT_EQ(setrlimit(RLIMIT_NOFILE, &before), 0);
}

TEST(PosixHost, SystemdIsToldThatItIsReady) {
  const std::string path = testing::TempDir() + "coppice-notify";
  unlink(path.c_str());
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  ASSERT_LT(path.copy(address.sun_path, sizeof address.sun_path - 1), sizeof address.sun_path - 1);
  const int systemd = socket(AF_UNIX, SOCK_DGRAM, 0);
  ASSERT_EQ(bind(systemd, reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
  setenv("NOTIFY_SOCKET", path.c_str(), 1);
  PosixHost().SayReady();
  unsetenv("NOTIFY_SOCKET");
  char said[32] = {};
  EXPECT_EQ(recv(systemd, said, sizeof said, MSG_DONTWAIT), 7);
  EXPECT_STREQ(said, "READY=1");
  close(systemd);
  unlink(path.c_str());
}

TEST(PosixHost, WorkThatAClientWaitsForHasThePriorityOfTheLoops) {
  PosixHost host;
  const auto loop = host.MakeLoop("test");
  std::promise<int> nice;
  const auto worker = host.MakeWorker(*loop, "json", Host::Urgency::kOneWaits);
  worker->Run([&nice] { nice.set_value(getpriority(PRIO_PROCESS, 0)); }, [] {});
  EXPECT_EQ(nice.get_future().get(), getpriority(PRIO_PROCESS, 0));
}

}  // namespace
}  // namespace coppice::process
