#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/node/requests/side_work.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// HashService answers Maintenance/HashKV and Hash on one io loop. A hash reads every row of the
// store, so it is made beside the loop, one at a time, and ended once its client is gone.
// Thread: its loop's.
class HashService {
 public:
  // `host` may be null in tests that ask for no hash.
  HashService(io::Loop& loop, process::Host* host, StateAccess& state);
  void Register(MethodTable& table);
  bool idle() const { return side_ == nullptr || side_->idle(); }

 private:
  class Job;

  void HashKv(const api::Request& request, const pb::HashKVRequest& parsed,
              std::unique_ptr<api::Replier> replier);
  void Hash(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Add(const api::Request& request, const mvcc::HashOp& op,
           std::unique_ptr<api::Replier> replier);

  StateAccess& state_;
  std::unique_ptr<SideWork> side_;  // null: there is no host
};

}  // namespace coppice::node
