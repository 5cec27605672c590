#include "loadgen/generator/threads.h"

namespace coppice::loadgen {
namespace {

// A run of consecutive items out of `total`.
struct Slice {
  std::int64_t first;
  std::int64_t end;
  std::int64_t total;

  // The same part of another number of items.
  Slice Of(std::int64_t items) const { return {items * first / total, items * end / total, items}; }
  int size() const { return static_cast<int>(end - first); }
};

}  // namespace

Options OptionsOfThread(const Options& options, int thread) {
  const Slice slice{thread, thread + 1, options.threads};
  const Slice connections = slice.Of(options.connections);
  const Slice watch_connections = slice.Of(options.watch_connections);
  const Slice watch_streams = watch_connections.Of(options.watch_streams);
  const Slice watchers = watch_streams.Of(options.watchers);
  Options own = options;
  own.thread = {.index = thread,
                .first_connection = static_cast<std::size_t>(connections.first),
                .first_watch_connection = static_cast<std::size_t>(watch_connections.first),
                .first_watcher = static_cast<std::size_t>(watchers.first)};
  own.connections = connections.size();
  own.watch_connections = watch_connections.size();
  own.watch_streams = watch_streams.size();
  own.watchers = watchers.size();
  own.operations =
      static_cast<std::uint64_t>(slice.Of(static_cast<std::int64_t>(options.operations)).size());
  // Timed runs load all connections, and so all targets, equally. Counted ones end together.
  own.rate = options.operations > 0 ? options.rate / options.threads
                                    : options.rate * own.connections / options.connections;
  own.seed += static_cast<std::uint64_t>(thread) << 32;  // above any --seed
  own.quiet = options.quiet || thread > 0;
  return own;
}

Status Barrier::Wait(const std::function<Status()>& action) {
  std::unique_lock lock(mutex_);
  if (++arrived_ < threads_) {
    changed_.wait(lock, [this, phase = phase_] { return phase_ != phase || !status_.ok(); });
  } else if (status_.ok()) {
    lock.unlock();
    const Status done = action();
    lock.lock();
    status_.Update(done);
    arrived_ = 0;
    ++phase_;
    changed_.notify_all();
  }
  return status_;
}

void Barrier::Fail(const Status& status) {
  const std::lock_guard lock(mutex_);
  status_.Update(status);
  changed_.notify_all();
}

Status Barrier::status() const {
  const std::lock_guard lock(mutex_);
  return status_;
}

std::uint64_t PutLog::Add(Time scheduled) {
  const std::uint64_t sequence = next_++;
  if (!revisions_.empty()) scheduled_[sequence % scheduled_.size()] = scheduled;
  return sequence;
}

void PutLog::Acknowledge(std::uint64_t key, Revision revision) {
  if (key >= revisions_.size()) return;
  Revision last = revisions_[key];
  while (last < revision && !revisions_[key].compare_exchange_weak(last, revision)) {
  }
}

}  // namespace coppice::loadgen
