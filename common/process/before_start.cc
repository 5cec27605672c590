#include "common/process/before_start.h"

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

}  // namespace coppice::process
