#pragma once

#include <string>

#include "client/types.h"

namespace coppice::client {

// The highest revision that this client has seen, of the one cluster that it speaks to. Sent with
// every request as coppice-min-revision it gives the four session promises (read your writes,
// monotonic reads, monotonic writes, writes follow reads) through any number of stateless proxies
// and of replicas that lag (docs/using/consistency.md).
//
// Pure. Invariant: never goes back.
class SessionRevision {
 public:
  // False if the reply is another cluster's: its revisions mean something else.
  bool Observe(const ReplyHeader& header);
  // Whether Observe would return true for a reply of that cluster.
  bool Accepts(std::uint64_t cluster_id) const;
  // Returns true if `refusal` names the session's cluster as the server's attached etcd. The two
  // share their revisions, so the session then belongs to the server's cluster, and accepts both.
  bool ContinueAfter(const Status& refusal);

  Revision revision() const { return revision_; }
  std::uint64_t cluster_id() const { return cluster_id_; }
  // "cdf818194e3a8c32/42"; empty before the first reply.
  std::string Token() const;

 private:
  std::uint64_t cluster_id_ = 0;
  std::uint64_t etcd_cluster_id_ = 0;  // where the session began, once it has moved
  Revision revision_ = 0;
};

// The metadata of one attempt.
Metadata MetadataFor(const CallOptions& options, const SessionRevision& session);

// Refuses a bounded read whose only bound would be the session's revision, which can be of any age.
Status CheckBound(const CallOptions& options);

// Whether MetadataFor sends the session's token, and not one of the caller's or none.
bool SendsSessionToken(const CallOptions& options);

// The metadata of a read that a cluster other than the session's refuses.
Metadata MetadataForProbe(const SessionRevision& session);

// Returns the highest coppice-min-revision in `metadata`, or 0. Malformed values count as 0.
Revision MinRevisionOf(const Metadata& metadata);

// Checks the reply to a read of keys against the coppice-min-revision that was sent with it,
// because etcd ignores that metadata. Fails as Coppice would have: with kOutOfRange if the reply is
// older, kFailedPrecondition if it is another cluster's, and kInvalidArgument for a malformed
// value. The clusters that `session` has moved between count as one.
Status CheckMinRevision(const Metadata& sent, const ReplyHeader& header,
                        const SessionRevision& session = {});
// Whether CheckMinRevision returned `status` because the reply was older.
bool IsBehindMinRevision(const Status& status);

}  // namespace coppice::client
