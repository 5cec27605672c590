#include "common/node/io_node.h"

#include <string_view>
#include <utility>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/api/wire/parse.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

StateAccess::Options StateOptions(StateAccess::Options options, api::Node& node) {
  options.node = &node;
  return options;
}

// Whether the method answers from the local state without a ReadIndex round. Other reads wait
// for the state, and writes go to the leader.
bool NeedsState(api::Method method, const Facts& facts) {
  // A voter knows the members from its configuration.
  if (method == api::Method::kClusterStatus) return facts.learner && !facts.condition.below_mark();
  // A voter is about to replay the missing entries from its log. A learner may never get them.
  if (method == api::Method::kSnapshot) return !(facts.learner && facts.condition.below_mark());
  return method == api::Method::kHash || method == api::Method::kHashKv ||
         method == api::Method::kKeyUsage || method == api::Method::kTop;
}

// Writes and logins reach an attached etcd even while a load holds up all ReadIndex rounds. The
// request keeps `hasleader`, so a leader that cannot reach etcd still refuses it.
bool HasLeaderFor(const api::Request& request, const Facts& facts) {
  if (facts.condition.serves_hasleader()) return true;
  if (!facts.condition.relays_to_etcd) return false;
  const api::MethodInfo* const info = api::FindMethod(request.method);
  return request.method == api::Method::kAuthenticate ||
         (info != nullptr && info->writes && !api::OnlyReads(request.method, request.bytes));
}

// These take effect without a read round or StateAccess::Write, which drop a canceled request.
bool ActsOnTheCore(api::Method method) {
  using enum api::Method;
  return (method >= kMemberAdd && method <= kMemberPromote) || method == kMoveLeader ||
         method == kDefragment;
}

}  // namespace

IoNode::IoNode(io::Loop& loop, const Options& options, mvcc::Store& store, CorePort& core,
               Forwarder& forwarder)
    : state_(loop, StateOptions(options, *this), store, core, forwarder),
      leases_(loop, state_, options.seed),
      cluster_(state_, options.seed + 1, options.authenticates_peers),
      maintenance_(loop, state_, core),
      admin_(loop, state_, core, top_, options.requests_per_second),
      passwords_(loop, options.host),
      auth_(state_, passwords_, options.host),
      logins_(state_, passwords_, options.host),
      downgrade_(loop, state_),
      stamps_(state_, options.host),
      sender_(loop, options.host, state_, options.tuning.state_part_bytes),
      backups_(loop, options.host, state_),
      hashes_(loop, options.host, state_) {
  const auto register_all = [this](auto&... services) { (services.Register(methods_), ...); };
  register_all(kv_, leases_, cluster_, maintenance_, admin_, auth_, logins_, downgrade_,
               read_leases_, key_usage_, stamps_, top_, sender_, backups_, hashes_, state_.etcd());
}

void IoNode::Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (!ActsOnTheCore(request.method)) return Dispatch(request, std::move(replier));
  state_.StartUnlessCanceled(std::move(replier), [this, request](std::unique_ptr<api::Replier> to) {
    Dispatch(request, std::move(to));
  });
}

void IoNode::Dispatch(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (state_.authenticator().Intercept(request, replier)) return;
  if (request.consistency.require_leader && !HasLeaderFor(request, *state_.facts())) {
    return replier->Fail(api::ToStatus(api::EtcdError::kNoLeader));
  }
  if (!state_.facts()->condition.has_data() && NeedsState(request.method, *state_.facts())) {
    return replier->Fail(request.method == api::Method::kSnapshot ? WhyNoState(*state_.facts())
                                                                  : NoStateYet());
  }
  const api::Clearance clearance = api::ClearanceOf(request.method);
  const bool checked_later =
      clearance == api::Clearance::kByRequest || clearance == api::Clearance::kAnyone;
  if (!checked_later && !state_.Permit(clearance, request, replier)) return;
  if (EtcdRelay::Refuse(*state_.facts(), request.method, *replier)) return;
  methods_.Handle(state_, request, std::move(replier));
}

}  // namespace coppice::node
