#include "test/sim/policy_coverage.h"

#include <variant>

#include "common/node/lag.h"
#include "voter/raft/messages.h"

namespace coppice::sim {

void CountLagPolicies(node::StoreTier& tier, Coverage& coverage) {
  using enum node::LagVerdict::Admits;
  const node::LagVerdict& verdict = tier.core().lag_verdict();
  if (verdict.trouble == node::Trouble::kSlow) coverage.Add("turns-unready-for-slowness");
  if (node::IsStall(verdict.trouble)) coverage.Add("turns-stalled");
  if (tier.facts().is_leader && verdict.admits != kAll) {
    coverage.Add(verdict.admits == kSmall ? "turns-admitting-small-writes"
                                          : "turns-admitting-no-writes");
  }
  if (!verdict.takes_entries) coverage.Add("turns-without-room-for-entries");
  if (tier.catch_up().receiving() && tier.catch_up().reason() == node::CatchUp::Reason::kSlow) {
    coverage.Add("turns-skipping-ahead");
  }
}

void CountHandOver(node::StoreTier& sender, std::string_view message, Coverage& coverage) {
  if (sender.core().lag_verdict().hand_over == node::LagVerdict::HandOver::kNo) return;
  raft::Message decoded;
  if (raft::DecodeMessage(message, decoded) && std::holds_alternative<raft::TimeoutNow>(decoded)) {
    coverage.Add("slow-leaders-handed-over");
  }
}

void CountRefusal(const Status& status, Coverage& coverage) {
  if (MessageOf(status).find("--memory-budget") != std::string_view::npos) {
    coverage.Add("calls-refused-for-the-budget");
  }
}

}  // namespace coppice::sim
