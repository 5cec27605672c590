#pragma once

#include <memory>
#include <string>

#include "client/cache_core.h"
#include "test/sim/clients/requests.h"
#include "test/sim/clients/shared.h"
#include "test/sim/clients/unary.h"
#include "test/sim/ports.h"

namespace coppice::sim {

// CachingClient drives the C++ client's CacheCore over simulated calls. It reads its prefix, from
// memory where the core allows it, and writes within and outside the prefix.
// Thread: one. The world and `shared` outlive it.
class CachingClient {
 public:
  CachingClient(ClientWorld& world, Shared& shared);
  ~CachingClient();

  void Start();
  // Says why the cache has not recovered since clients stopped, or is empty.
  std::string Unsettled() const;
  void Count(Coverage& coverage) const { coverage.Merge(coverage_); }

 private:
  class CoreCall;

  void Step(client::CacheInput input);
  void Do(const client::OpenStream& open);
  void Do(const client::SendRange& send);
  void Do(const client::RequestProgress& request);
  void Do(const client::AbandonCalls& abandon);
  void Do(const client::CacheChange& change);

  void ReadSteadily();
  void WriteSteadily();
  Drawn DrawRead();
  void Read();
  bool ReadFromMemory(const Drawn& drawn);
  void Send(UnaryLoop& loop, Drawn drawn);
  void RaiseFloor(const OpRecord& op);

  ClientWorld& world_;
  Shared& shared_;
  Rng rng_;
  const client::CacheCoreOptions options_;
  client::CacheCore core_;
  CacheRecord& record_;  // the history's
  Session session_;
  RequestDraw draw_;
  UnaryLoop reads_;
  UnaryLoop writes_;
  std::unique_ptr<CoreCall> stream_;
  std::unique_ptr<CoreCall> range_;
  ClientWorld::TimerId timer_ = 0;
  Time timer_due_ = kNever;
  bool resuming_ = false;  // the stream has a start revision, and no proof has followed yet
  Coverage coverage_;
};

}  // namespace coppice::sim
