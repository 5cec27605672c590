// A hung process must exit whatever its hung thread holds. Each case hangs a child process.
#include <gtest/gtest.h>
#include <sysexits.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cstdlib>
#include <functional>

#include "common/process/logging.h"
#include "common/process/posix_host.h"

namespace {

std::atomic<bool> g_allocator_locked{false};

[[noreturn]] void BlockForEver() {
  for (;;) pause();
}

}  // namespace

void* operator new(std::size_t size) {
  if (g_allocator_locked) BlockForEver();
  return std::malloc(size);
}
void operator delete(void* memory) noexcept {
  if (g_allocator_locked) BlockForEver();
  std::free(memory);
}
void operator delete(void* memory, std::size_t /*size*/) noexcept {
  operator delete(memory);
}

namespace coppice::process {
namespace {

// Runs an idle loop, and an "apply" worker that calls `hang`.
void RunWithWorker(const std::function<void()>& hang) {
  alarm(60);
  SetUpLogging(LogLevel::kInfo, LogFormat::kJson);
  SetLogOutputs({});
  PosixHost host(3 * kSecond);
  const auto loop = host.MakeLoop("core");
  const auto worker = host.MakeWorker(*loop, "apply", Host::Urgency::kAllWait);
  loop->Post([&] { worker->Run(hang, [] {}); });
  loop->Run();
}

void HoldTheAllocator() {
  g_allocator_locked = true;
  BlockForEver();
}

void FillTheLog() {
  std::array<int, 2> ends{};
  if (pipe(ends.data()) != 0 || dup2(ends[1], STDERR_FILENO) < 0) return;
  for (int i = 0; i < 10000; ++i) COPPICE_LOG(kError, "nobody reads this");
  BlockForEver();
}

TEST(HangDeathTest, TheStateIsLoggedWhileTheAllocatorIsLocked) {
  EXPECT_EXIT(RunWithWorker(HoldTheAllocator), testing::ExitedWithCode(EX_SOFTWARE),
              R"("level":"error","ts":"20[-0-9T:.]*Z","msg":"this process is hung and exits: .*)"
              R"(\(apply\): state S.*worker thread apply has made no progress)");
}

TEST(HangDeathTest, TheProcessExitsWhileTheLogIsBlocked) {
  EXPECT_EXIT(RunWithWorker(FillTheLog), testing::ExitedWithCode(EX_SOFTWARE), "");
}

}  // namespace
}  // namespace coppice::process
