#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// KvService answers etcd's KV requests (get, put, delete, transaction, compact) on one io loop of a
// voter or learner. Thread: its loop's.
class KvService {
 public:
  explicit KvService(StateAccess& state) : state_(state) {}
  void Register(MethodTable& table);

 private:
  void Range(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Put(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void DeleteRange(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Txn(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Compact(const api::Request& request, std::unique_ptr<api::Replier> replier);

  StateAccess& state_;
};

}  // namespace coppice::node
