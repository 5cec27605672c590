#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "common/api/request_latency.h"
#include "common/base/ids.h"
#include "common/base/metrics.h"
#include "common/io/loop.h"
#include "common/io/thread_cpu.h"
#include "common/io/transport/figure_frames.h"
#include "common/io/transport/transport.h"
#include "common/load/usage.h"
#include "common/rpc/server.h"
#include "common/tls/monitor.h"
#include "common/ui/figures.h"
#include "common/ui/load_window.h"
#include "common/ui/namespace_lists.h"

namespace coppice::ui {

// Sampler collects the figures of its process on demand, and its load once a second. One posted
// task visits each event loop in turn, so the loops publish nothing and share no state. It outlives
// the running of the loops.
class Sampler {
 public:
  // A sample while it passes from loop to loop.
  struct Draft {
    FiguresRequest request;
    Sample sample{};
    load::Usage usage{};
  };
  // Adds a loop's part to the sample, on that loop.
  using Read = std::function<void(Draft& draft)>;
  // The same for the load. `times` are those of the loop. One loop sets `cores` to the CPU quota.
  using Count = std::function<void(const LoopFigures& times, LoadCounters& counters)>;
  using Done = std::function<void(Sample sample)>;

  Sampler(NodeId self, std::int64_t started_us, const metrics::Registry& metrics,
          const std::set<std::string>& namespaces = {});
  ~Sampler() { *alive_ = false; }
  Sampler(const Sampler&) = delete;
  Sampler& operator=(const Sampler&) = delete;

  // Before the loops run. `read` may be null, and so may `count` unless Start is called.
  void AddLoop(io::Loop& loop, Read read, Count count = nullptr);
  // After AddLoop: begins to measure the load. The first loop asks `http` for /readyz.
  void Start(rpc::HttpHandler http);
  // The load of the last `seconds`. Thread: any.
  NodeLoad Load(std::size_t seconds = LoadWindow::kIntervals) const;
  // Calls `done` later on `home`, which is the caller's loop. While a hung loop holds up many
  // samples, further ones are dropped. Thread: any loop's.
  void Take(io::Loop& home, FiguresRequest request, Done done);

 private:
  struct Stage {
    Stage(io::Loop& on, Read reader, Count counter)
        : loop(on), read(std::move(reader)), count(std::move(counter)) {}
    io::Loop& loop;
    const Read read;
    const Count count;
    // These belong to the loop's thread.
    std::optional<io::RunnableTime> runnable;
    Micros runnable_total = 0;
  };
  struct Job;

  void Visit(std::size_t index, std::unique_ptr<Job> job);
  void CountFrom(std::size_t index, LoadCounters counters);
  static LoopFigures FiguresOf(Stage& stage);

  const NodeId self_;
  const std::int64_t started_us_;
  const metrics::Registry& metrics_;
  NamespaceLists namespaces_;  // constant after construction
  const std::uint64_t namespaces_digest_;
  std::deque<Stage> stages_;
  rpc::HttpHandler http_;  // null until Start
  mutable std::mutex window_mutex_;
  LoadWindow window_;
  std::atomic<int> jobs_{0};
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

// The successful reads among the calls in `latency`.
std::uint64_t CountReads(const api::RequestLatency& latency);
std::uint64_t CountOf(const metrics::Histogram& histogram);

void AddCertificates(const tls::Monitor& monitor, Figures& own);

// Sends frame kFigures, unless the peer has stopped reading.
void SendSample(io::Connection& connection, const Sample& sample);
// Sends frame kFiguresRequest on the same condition.
void RequestFigures(io::Connection& connection, const FiguresRequest& request);

}  // namespace coppice::ui
