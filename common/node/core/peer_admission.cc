#include "common/node/core/peer_admission.h"

#include <variant>

#include "common/auth/change.h"
#include "common/base/log.h"
#include "common/mvcc/generation.h"

namespace coppice::node {
namespace {

bool IsAuthEnable(const Entry& entry) {
  if (entry.kind() != RecordKind::kCommand || !mvcc::IsAuthCommand(entry.payload())) return false;
  mvcc::Command command;
  mvcc::Actor actor;
  auth::Change change;
  // An entry of a newer release stops apply, and may be one that enables authentication.
  return !mvcc::DecodeCommand(entry.payload(), command, &actor) ||
         !auth::DecodeChange(std::get<mvcc::AuthOp>(command), change) ||
         change.kind == auth::Change::Kind::kEnable || change.enabled;
}

}  // namespace

void PeerAdmission::Committed(std::span<const EntryPtr> entries) {
  for (const EntryPtr& entry : entries) {
    if (!IsAuthEnable(*entry)) continue;
    last_enable_ = entry->index();
    Enforce(true);
  }
}

void PeerAdmission::Installing(const mvcc::Generation& snapshot) {
  const auth::RulesPtr& rules = static_cast<const mvcc::GenerationImpl&>(snapshot).state.rules;
  if (auth::IsEnabled(rules.get())) Enforce(true);
}

void PeerAdmission::Applied(Index applied, const auth::Rules* rules) {
  const bool was_enabled = std::exchange(enabled_, auth::IsEnabled(rules));
  if (options_.gate != nullptr && enabled_ != was_enabled) options_.gate->SetAuthEnabled(enabled_);
  Enforce(enabled_ || applied < last_enable_);
  if (enabled_ && !was_enabled && options_.port_unprotected) {
    COPPICE_LOG(kWarn,
                "authentication is enabled, but the peer port is unprotected: whoever can reach it "
                "has full access. Restart all nodes, one at a time, with --peer-secret-file and "
                "--peer-secret-optional, and then again without --peer-secret-optional. Or require "
                "peer certificates with --peer-trusted-ca-file");
  }
}

void PeerAdmission::Enforce(bool enforced) {
  const std::shared_ptr<io::PeerGate>& gate = options_.gate;
  // Every loop reads the flag, so it is written only when it changes.
  if (gate != nullptr && gate->enforced() != enforced) gate->SetEnforced(enforced);
}

}  // namespace coppice::node
