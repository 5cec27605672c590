#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/clock.h"
#include "common/base/coding.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/io/loop.h"
#include "common/io/newcomer_work.h"
#include "common/io/transport/transport.h"
#include "common/io/watchdog.h"

namespace coppice::mvcc {
class KvEngine;
}

namespace coppice::process {

// Of a process; all but one of them may have reads that wait (replica::kGateLoopsMax).
constexpr int kThreadsMax = 64;

// What a process takes from the machine it runs on (docs/internals/adr/0008-host.md): loops with
// their time, connections with other processes, randomness, work in the background, and its own
// end. A real machine: PosixHost. The simulator has its own. Outlives what it made. Thread: Make*
// before the loops run; the rest any.
class Host {
 public:
  explicit Host(int cpus = 1) : newcomer_cpus_(std::make_shared<io::NewcomerCpus>(cpus)) {}
  virtual ~Host() = default;
  virtual const Clock& clock() = 0;
  virtual std::uint64_t RandomId() = 0;  // never 0; for ids, boot nonces and seeds
  // Unpredictable on a real machine: for keys and salts.
  std::string RandomBytes(std::size_t size) {
    std::string bytes;
    while (bytes.size() < size) PutLe(bytes, RandomId());
    bytes.resize(size);
    return bytes;
  }
  virtual int ThreadsFor(int threads) = 0;  // of a process that was told `threads` (0: choose)
  // How many clients may be connected. The rest of the process's descriptors are for its files, if
  // it has a store, and for other processes.
  virtual std::size_t ClientsMax(bool /*has_store*/) { return SIZE_MAX; }
  virtual std::unique_ptr<io::Loop> MakeLoop(const std::string& name) = 0;
  virtual std::unique_ptr<io::Transport> MakeTransport(io::Loop& loop,
                                                       const io::TransportOptions& options,
                                                       io::Accept accept) = 0;
  // For transports that this host made.
  virtual std::unique_ptr<io::Listener> MakeListener(io::Loop& loop,
                                                     const io::TransportOptions& options,
                                                     io::Listener::Choose choose) = 0;
  // Runs `work` beside the loops, one at a time. The returned object waits for its end when it
  // dies.
  class Background {
   public:
    virtual ~Background() = default;
  };
  virtual std::unique_ptr<Background> Run(std::function<void()> work) = 0;
  // A thread beside the loops that waits for the disk in their place.
  class Worker {
   public:
    // Waits for the work that has begun; no `done` is called any more.
    virtual ~Worker() = default;
    // Does `work` on the worker's thread, each in its turn, then calls `done` on the loop's.
    // Any thread.
    virtual void Run(std::function<void()> work, std::function<void()> done) = 0;
  };
  // Whether a worker's work holds up everybody (a write's), or only the one client that asked for
  // it: the second kind may block for longer before it counts as hung. The third never counts as
  // hung, and its work may outlive the worker, so it must own all that it uses. All have the
  // loops' priority.
  enum class Urgency : std::uint8_t { kAllWait, kOneWaits, kNobodyWaits };
  // Dies after `loop` has stopped, or on its thread.
  virtual std::unique_ptr<Worker> MakeWorker(io::Loop& loop, const std::string& name,
                                             Urgency urgency) = 0;
  // Returns Run of a new worker. The worker ends with the last copy.
  auto MakeOffload(io::Loop& loop, const std::string& name, Urgency urgency = Urgency::kOneWaits) {
    const std::shared_ptr<Worker> worker = MakeWorker(loop, name, urgency);
    return [worker](std::function<void()> work, std::function<void()> done) {
      worker->Run(std::move(work), std::move(done));
    };
  }
  // For a loop's handshakes or logins. All of them share the process's CPUs.
  io::NewcomerWork::Workers NewcomerWorkers(io::Loop& loop, const std::string& name) {
    return {[this, &loop, name] { return MakeOffload(loop, name); }, newcomer_cpus_};
  }
  // The time that the busiest worker called `name` has spent in `work`, blocked or not, since the
  // last call with that name. 0 if there is no such worker.
  virtual Micros TakeWorkerTime(std::string_view /*name*/) { return 0; }
  // The process serves clients from now on: tells whoever started it.
  virtual void SayReady() {}
  // Ends the process at once, as a crash: no destructor runs, nothing that is queued leaves. In a
  // simulation it returns, and nothing that the process does afterwards has an effect.
  virtual void EndProcess(int code) = 0;
  // Turns of the loops that took too long (io::Watchdog).
  virtual std::uint64_t stalls(io::Stall /*kind*/) const { return 0; }
  // Says in one line which loop or worker thread is hung (io::HangDetector). Empty if none is.
  virtual std::string hang() const { return {}; }

 private:
  const std::shared_ptr<io::NewcomerCpus> newcomer_cpus_;
};

// Where a process keeps its data.
struct Storage {
  io::Disk* disk = nullptr;
  // Opens or creates the key-value storage below a state store, in the directory given.
  std::function<StatusOr<std::unique_ptr<mvcc::KvEngine>>(const std::string& path)> open_engine;
  // Removes what is in that directory, of an engine that is closed; none is fine.
  std::function<Status(const std::string& path)> remove_engine;
};

}  // namespace coppice::process
