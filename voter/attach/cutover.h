#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "voter/attach/cutover_machine.h"
#include "voter/attach/session.h"

namespace coppice::attach {

// Cutover makes the cluster independent of etcd (ADR 0044), by doing the work of CutoverMachine's
// phases. Replies only fill in the Work that asked for them, so late ones have no effect. Pure.
class Cutover {
 public:
  Cutover(Context& context, const mvcc::Store& store, std::uint64_t own_cluster)
      : context_(context), store_(store), own_cluster_(own_cluster) {}

  // `session` may be null.
  Status Start(Session* session, bool force);
  Status Abort() { return machine_.Abort(context_.replica); }
  // A client grants a lease with an ID of its own choice, which the snapshot may have with another
  // TTL.
  void Regranted(std::int64_t id);
  void ConnectionEnded(const std::string& why);
  void Step(Session* session, Proposer& log);
  Time NextDeadline() const { return machine_.NextDeadline(); }

  // Says what to do if the fence of an aborted attempt may remain; else empty.
  std::string Warning() const;
  bool running() const { return machine_.phase() != Phase::kIdle; }
  bool holds_writes() const { return machine_.holds_writes(); }
  std::string activity() const;
  const std::string& error() const { return machine_.error(); }
  Micros pause() const { return machine_.pause(); }
  Revision final_revision() const { return machine_.final_revision(); }

 private:
  using Phase = CutoverMachine::Phase;
  using Ttls = std::map<std::int64_t, std::int64_t>;  // by lease ID
  struct Work;

  void BeginWork(Session& session);
  void CheckEtcd(Session& session);
  void Compare(Session& session);
  void Collect(Session& session);
  void ContinueWork(Session& session);
  void AskTtl(Session& session, std::int64_t lease);
  bool FenceMayRemain() const;

  Context& context_;
  const mvcc::Store& store_;
  const std::uint64_t own_cluster_;
  CutoverMachine machine_;
  bool force_ = false;
  std::shared_ptr<Work> work_;
  std::optional<Comparison> comparison_;
  Ttls ttls_;  // from the snapshot
  std::set<std::int64_t> regranted_;
  std::uint64_t lifted_ = 0;  // Fence::lifted, of the last connection that knew
  bool tried_ = false;        // this leader has run a cutover or lost a connection
  bool warned_ = false;
};

}  // namespace coppice::attach
