#pragma once

#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/mvcc/store.h"
#include "common/node/ports.h"
#include "etcd/rpc.pb.h"

// Responses that libprotobuf encodes: those of requests that nobody makes thousands of in a second.
namespace coppice::node {

inline void FillHeader(const Facts& facts, const mvcc::ReadView& view,
                       etcdserverpb::ResponseHeader& out) {
  out.set_cluster_id(facts.cluster_id);
  out.set_member_id(facts.node.value());
  out.set_revision(view.revision);
  out.set_raft_term(facts.term.value());
}

// What was served by this node, but not from a view.
inline api::Served ServedBy(const Facts& facts) {
  api::Served served;
  served.by = facts.node;
  return served;
}

// The refusal of a node without the cluster's data. Unavailable, so that clients try another node.
inline Status NoStateYet() {
  return MakeStatus(StatusCode::kUnavailable,
                    "coppice: this node has not received the cluster's data yet, or must reach a "
                    "leader after an upgrade or a crash; wait until it is ready, or use another "
                    "endpoint");
}

// Explains the lack of that data to an operator who asks for the status or a backup.
inline Status WhyNoState(const Facts& facts) {
  if (facts.condition.rules_in_doubt()) {
    // Not Unavailable: etcdctl would retry a backup for minutes.
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "coppice: this node's users and roles may be outdated after an upgrade or a "
                      "crash, so it must reach a leader first; for a backup without one, stop it "
                      "and run `coppicectl snapshot save --data-dir=DIR FILE`");
  }
  if (!facts.condition.below_mark()) return NoStateYet();
  return MakeStatus(
      StatusCode::kUnavailable,
      facts.learner ? "coppice: this learner lost its newest writes in a crash; reads wait for "
                      "them, and a backup lacks them"
                    : "coppice: this voter is replaying its log after a crash; for a backup, "
                      "wait, or stop it and run `coppicectl snapshot save --data-dir=DIR FILE`");
}

inline void ReplyBytes(api::Replier& replier, std::string_view bytes, const api::Served& served) {
  replier.Ok({&bytes, 1}, served);
}

template <typename Message>
void Reply(api::Replier& replier, const Message& message, const api::Served& served) {
  ReplyBytes(replier, message.SerializeAsString(), served);
}

}  // namespace coppice::node
