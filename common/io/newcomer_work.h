#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string_view>

#include "common/base/metrics.h"
#include "common/io/loop.h"
#include "common/io/newcomer_queue.h"
#include "common/io/turns.h"

namespace coppice::io {

// NewcomerCpus counts the handshakes and logins that all loops of a process are running.
// Thread: any.
struct NewcomerCpus {
  explicit NewcomerCpus(int cpus) : count(cpus) {}

  const int count;
  std::atomic<int> busy = 0;
};

// NewcomerWork runs one loop's TLS handshakes, or its password hashes, on worker threads, as fast
// as these finish them (ADR 0061). It may always run one job, and more while the process has spare
// CPUs. A job whose client has left is dropped before it costs anything. Thread: its loop's.
class NewcomerWork final : private TurnTask {
 public:
  static constexpr std::size_t kWorkersMax = 8;

  // Work runs on a worker thread, and all else on the loop's.
  class Job {
   public:
    virtual ~Job() = default;
    virtual bool IsAwaited() const = 0;
    // Jobs with the same key run one after another, so that the first can spare the others their
    // work. Empty: none.
    virtual std::string_view key() const { return {}; }
    virtual void Begin() = 0;
    virtual void Work() = 0;
    virtual void Done() = 0;
    virtual void Drop() = 0;  // instead of these three: it is not awaited, or the queue is full
  };

  // Runs `work` on a worker thread and then `done` on the loop. Its destructor waits for `work`.
  using Worker = std::function<void(std::function<void()> work, std::function<void()> done)>;
  struct Workers {
    std::function<Worker()> make{};
    std::shared_ptr<NewcomerCpus> cpus{};
  };

  NewcomerWork(Loop& loop, Workers workers, std::size_t waiting_max);
  ~NewcomerWork() override;

  // Adds coppice_NAME_waiting and coppice_NAME_abandoned_total. `what` names the jobs in their
  // help.
  void AddMetrics(metrics::Registry& registry, std::string_view name, std::string_view what);

  void Add(const Flow& flow, std::unique_ptr<Job> job);
  // For a further step of work that has had its turn. It goes before all other jobs.
  void Continue(std::unique_ptr<Job> job);
  bool idle() const { return running_ == 0 && continued_.empty() && queue_.size() == 0; }

 private:
  struct Lane {
    std::deque<std::unique_ptr<Job>> jobs;  // the first is running, and the others have its key
    Worker worker;
  };

  void OnTurn(Time now) override;
  bool MayStart() const;
  void Assign(std::unique_ptr<Job> job);
  void Run(Lane& lane);
  void OnWorked(Lane& lane);

  const Workers workers_;
  const std::size_t waiting_max_;
  Turns turns_;
  NewcomerQueue<std::unique_ptr<Job>> queue_;
  std::deque<std::unique_ptr<Job>> continued_;
  std::deque<Lane> lanes_;
  std::size_t running_ = 0;  // lanes that have a job
  // For metrics, which any thread reads.
  std::atomic<std::size_t> waiting_ = 0;
  std::atomic<std::uint64_t> abandoned_ = 0;
};

}  // namespace coppice::io
