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

// The refusal of a node without Facts::has_state. Unavailable, so that clients try another node.
inline Status NoStateYet() {
  return MakeStatus(StatusCode::kUnavailable,
                    "coppice: this node has not received the cluster's data yet, or must reach a "
                    "leader after an upgrade or a crash; wait until it is ready, or use another "
                    "endpoint");
}

template <typename Message>
void Reply(api::Replier& replier, const Message& message, const api::Served& served) {
  std::string bytes;
  message.SerializeToString(&bytes);
  const std::string_view piece = bytes;
  replier.Ok({&piece, 1}, served);
}

}  // namespace coppice::node
