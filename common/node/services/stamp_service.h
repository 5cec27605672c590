#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// StampService answers Admin/RevisionAt and Admin/Stamps (ADR 0063). Both are linearizable, and
// read the stamps on a worker thread. Thread: its I/O loop's.
class StampService {
 public:
  explicit StampService(StateAccess& state) : state_(state) {}
  void Register(MethodTable& table);

 private:
  struct Search;
  using SearchPtr = std::shared_ptr<Search>;

  void RevisionAt(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Locate(const SearchPtr& search, std::unique_ptr<api::Replier> replier);
  void Located(const SearchPtr& search, std::unique_ptr<api::Replier> replier,
               const api::Served& served);
  void AwaitLaterTime(const SearchPtr& search, std::unique_ptr<api::Replier> replier);
  void Stamps(const api::Request& request, std::unique_ptr<api::Replier> replier);

  StateAccess& state_;
};

}  // namespace coppice::node
