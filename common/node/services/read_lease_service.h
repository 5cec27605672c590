#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/mvcc_types/ops.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// ReadLeaseService lists and changes the prefixes that have read leases (coppice.Admin). The leader
// answers, after a ReadIndex round, so that an error describes the current list. Thread: its
// loop's.
class ReadLeaseService {
 public:
  explicit ReadLeaseService(StateAccess& state) : state_(state) {}
  void Register(MethodTable& table);
  static StatusOr<mvcc::ReadLeaseOp> Parse(const api::Request& request);

 private:
  void Change(const api::Request& request, const mvcc::ReadLeaseOp& op,
              std::unique_ptr<api::Replier> replier);
  void Propose(const api::Request& request, const mvcc::ReadLeaseOp& op,
               std::unique_ptr<api::Replier> replier);
  void List(const api::Request& request, std::unique_ptr<api::Replier> replier);

  StateAccess& state_;
};

}  // namespace coppice::node
