#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/io/newcomer_work.h"
#include "common/process/host.h"

namespace coppice::node {

// PasswordWork hashes passwords on worker threads. Clients share its queue fairly.
// Thread: its I/O loop's.
class PasswordWork {
 public:
  static constexpr std::size_t kWaitingMax = 16384;

  struct Steps {
    std::function<void()> begin;  // on the loop, right before `work`
    std::function<void()> work;   // on the worker thread
    std::function<void(std::unique_ptr<api::Replier>)> done;
    std::string key{};  // as io::NewcomerWork::Job's
  };

  // `host` is null in a test that hashes nothing.
  PasswordWork(io::Loop& loop, process::Host* host);

  // A full queue fails a request of its heaviest client. One whose client leaves is dropped.
  void Add(const io::Origin& client, std::unique_ptr<api::Replier> replier, Steps steps);
  bool idle() const { return work_.idle(); }
  void AddMetrics(metrics::Registry& registry);

 private:
  class Job;

  io::NewcomerWork work_;
};

}  // namespace coppice::node
