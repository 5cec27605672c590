#include "common/node/condition_views.h"

#include <fmt/format.h>

#include "common/node/services/response.h"

namespace coppice::node {
namespace {

// A join explains why a node is unready. Any other stall, such as a full disk, needs the operator.
bool ShowsJoin(const Condition& condition, const Symptoms& symptoms) {
  if (symptoms.join.empty() || condition.ready() || condition.stopping) return false;
  return !condition.stalled() || condition.trouble == Trouble::kAwaitsSnapshot;
}

std::string WhyNotServing(const Condition& condition, const Symptoms& symptoms) {
  if (!symptoms.obstacle.empty()) return symptoms.obstacle;
  if (condition.stopping) return "stopping";
  if (condition.stalled() && !symptoms.memory.empty()) return symptoms.memory;
  if (ShowsJoin(condition, symptoms)) return symptoms.join;
  if (condition.stalled()) return condition.fault;
  if (condition.state == Condition::State::kCatchingUp) {
    return "not caught up, too stale, or not in the registry";
  }
  return condition.ready() || condition.has_readable_data() ? "" : api::kNoDataYet;
}

std::string WhyNoLinearizableRead(const Condition& condition, const Symptoms& symptoms) {
  // A node that stops gives that as its reason, and not the loss of the leader that follows.
  const bool at_fault = condition.fault != nullptr &&
                        (!condition.stopping || condition.state == Condition::State::kCutOff);
  if (!at_fault && !condition.commit_stalled) return "";
  // The status page and coppicectl show only the first check that fails, which is this one.
  if (!symptoms.obstacle.empty()) return symptoms.obstacle;
  if (ShowsJoin(condition, symptoms)) return symptoms.join;
  return at_fault ? condition.fault : api::kCommitStalled;
}

// An AlarmMember in protobuf's text format.
std::string AlarmText(NodeId member, mvcc::AlarmType type) {
  const char* const alarm = type == mvcc::AlarmType::kNoSpace ? "alarm:NOSPACE" : "alarm:CORRUPT";
  return member == NodeId() ? alarm : fmt::format("memberID:{} {}", member.value(), alarm);
}

}  // namespace

api::AlarmBits AlarmBitsOf(const Facts& facts) {
  api::AlarmBits bits = facts.attach_mode == mvcc::AttachMode::kDiverged ? api::kDivergedBit : 0;
  for (const auto& [member, type] : facts.alarms) bits |= api::BitOf(type);
  return bits;
}

api::HealthStatus HealthStatusOf(const Facts& facts, const Symptoms& symptoms) {
  const Condition& condition = facts.condition;
  const std::string no_read = WhyNoLinearizableRead(condition, symptoms);
  const std::string not_serving = WhyNotServing(condition, symptoms);
  const bool only_starting = symptoms.starting && no_read.empty() && not_serving.empty();
  const bool undecided = facts.members == nullptr;  // the core loop has had no turn yet
  return {.has_leader = condition.has_leader,
          .alarms = AlarmBitsOf(facts),
          .no_quorum = no_read,
          .not_serving = only_starting ? "starting" : not_serving,
          .hang = symptoms.hang,
          .memory = symptoms.memory,
          .stalled = condition.stalled() && !condition.stopping,
          .joining = condition.data == Condition::Data::kJoining || condition.loading || undecided};
}

replica::NodeState NodeStateOf(const Facts& facts) {
  replica::NodeState state;
  state.id = facts.node;
  state.role = facts.learner ? NodeRole::kLearner : NodeRole::kVoter;
  state.leader = facts.leader;
  state.term = facts.term;
  state.attached = facts.attached;
  state.alarms = AlarmBitsOf(facts);
  state.ready = facts.condition.ready();
  state.slow = facts.condition.slow();
  state.draining = facts.condition.stopping;
  state.has_state = facts.condition.has_readable_data();
  state.commit_stalled = facts.condition.commit_stalled;
  return state;
}

std::vector<std::string> StatusErrorsOf(const Facts& facts) {
  const Condition& condition = facts.condition;
  std::vector<std::string> errors;
  if (facts.leader == NodeId()) errors.emplace_back("etcdserver: no leader");
  if (!condition.has_data()) errors.emplace_back(MessageOf(WhyNoState(facts)));
  for (const auto& [member, type] : facts.alarms) errors.push_back(AlarmText(member, type));
  if (condition.stalled() || condition.applies_slowly) {
    errors.emplace_back(Describe(condition.trouble));
  }
  if (condition.commit_stalled) errors.emplace_back(api::kCommitStalled);
  if (condition.low_on_disk) errors.emplace_back("this voter is low on disk space");
  return errors;
}

}  // namespace coppice::node
