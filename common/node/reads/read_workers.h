#pragma once

#include <algorithm>
#include <list>
#include <memory>

#include "common/node/reads/range_parts.h"
#include "common/node/reads/read_guard.h"

namespace coppice::api {
class Meter;
}

namespace coppice::node {

// ReadWorkers runs an I/O loop's long reads on two worker threads, so that those which take
// milliseconds do not queue behind those which take seconds (ADR 0016). A read whose response finds
// no memory waits for a reservation, and then runs again. Thread: its I/O loop's.
class ReadWorkers {
 public:
  // From this many steps of mvcc::Effort on, a job goes to the second thread.
  static constexpr std::int64_t kLongSteps = 100'000;

  struct Options {
    const Tuning& tuning;
    process::Host* host;
    Budget* memory;
  };
  ReadWorkers(io::Loop& loop, const Options& options, const ReadSource& source,
              const ReadGuard& guard);

  void SetMeter(api::Meter& meter) { meter_ = &meter; }  // it logs abandoned reads
  // `steps` is the expected work. The read starts once `reserve` bytes are free for its response.
  void Add(PendingReadPtr read, std::int64_t steps, std::size_t reserve = 0);
  // Runs a job other than a read on the second thread.
  void AddJob(std::unique_ptr<SideJob> job, const io::Origin& client) {
    long_jobs_.Add(std::move(job), client, kLongSteps);
  }
  // Streams the keys of `answer.cursor` at the client's pace.
  void SendInParts(PendingRead& read, const api::ResponseHeader& header, RangeParts::Answer answer);

  bool idle() const { return reserving_.empty() && short_jobs_.idle() && long_jobs_.idle(); }
  std::size_t jobs() const { return short_jobs_.jobs() + long_jobs_.jobs(); }
  // Returns the busier thread's busy time since the last call.
  Micros TakeBusyTime() { return std::max(short_jobs_.TakeBusyTime(), long_jobs_.TakeBusyTime()); }

 private:
  class Job;

  io::Loop& loop_;
  const Options options_;
  const ReadSource& source_;
  const ReadGuard& guard_;
  api::Meter* meter_ = nullptr;
  mvcc::ViewPtr previous_view_;                    // for a mutant only
  std::list<std::unique_ptr<SideJob>> reserving_;  // reads that wait for memory
  SideWork short_jobs_;
  SideWork long_jobs_;
};

}  // namespace coppice::node
