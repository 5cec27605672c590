#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"
#include "common/process/host.h"

namespace coppice::node {

// StampService answers Admin/RevisionAt and Admin/Stamps (ADR 0063). Both are linearizable, and
// read the stamps on a worker thread. Thread: its I/O loop's.
class StampService {
 public:
  // `host` is null in tests that have no clock.
  StampService(StateAccess& state, process::Host* host) : state_(state), host_(host) {}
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

  Micros WallClock() const;

  StateAccess& state_;
  process::Host* const host_;
  Micros voters_ahead_by_ = 0;  // of this machine's clock, as of the last call that wrote
};

}  // namespace coppice::node
