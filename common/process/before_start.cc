#include "common/process/before_start.h"

#include <atomic>
#include <memory>
#include <utility>

#include "common/base/thread.h"
#include "common/process/signals.h"

namespace coppice::process {

Status RunBeforeStart(io::Loop& loop, const std::string& stopped,
                      const std::function<void(std::function<void()> done)>& start) {
  Status result;
  const StopSignals signals(loop, [&] {
    result = MakeStatus(StatusCode::kCancelled, stopped);
    loop.Stop();
  });
  loop.Post([&] { start([&loop] { loop.Stop(); }); });
  loop.Run();
  return result;
}

Status BlockBeforeStart(const std::string& stopped, std::function<void()> work) {
  constexpr Micros kPollInterval = 10 * kMillisecond;
  // The thread cannot post to the loop, which it may outlive.
  const auto finished = std::make_shared<std::atomic<bool>>(false);
  io::Loop loop("waiting");
  std::function<void(const std::function<void()>&)> poll = [&](const std::function<void()>& done) {
    if (*finished) return done();
    loop.RunAt(loop.now() + kPollInterval, [&poll, done] { poll(done); });
  };
  return RunBeforeStart(loop, stopped, [&](const std::function<void()>& done) {
    StartThreadOrExit([finished, work = std::move(work)] {
      work();
      *finished = true;
    }).detach();
    poll(done);
  });
}

}  // namespace coppice::process
