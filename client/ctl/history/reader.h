#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>

#include "client/ctl/command.h"
#include "client/ctl/history/etcd_bugs.h"

namespace coppice::ctl {

// A key and range_end, as in etcd's requests.
struct KeySpan {
  std::string key;
  std::string end;

  static KeySpan OfPrefix(const std::string& prefix);
};

// HistoryReader reads a range of keys at any revision, through etcd's API alone. It sends one small
// linearizable request at a time, because the cluster is in service. Thread: one; calls block.
class HistoryReader {
 public:
  static constexpr std::size_t kTxnOpsDefault = 128;  // etcd's --max-txn-ops

  HistoryReader(Context& context, KeySpan span, std::size_t txn_ops_max = kTxnOpsDefault);

  // Returns a reader of the same span whose calls have no time limit, and wait for the servers and
  // their quorum to return.
  HistoryReader Patient() const;

  // Reads the current revision and the server's status. Call it first, and again to update them.
  Outcome Refresh();
  Revision current() const { return current_; }
  bool is_coppice() const { return is_coppice_; }
  EtcdBugs bugs() const { return is_coppice_ ? EtcdBugs() : EtcdBugs::Of(status_.version()); }
  const KeySpan& span() const { return span_; }
  // Falls when the server refuses a transaction as too long.
  std::size_t txn_ops_max() const { return txn_ops_max_; }

  // Finds the first revision from `from` on that is not compacted.
  Outcome OldestFrom(Revision from, Revision& oldest);
  // Fails for a compacted or future revision.
  Outcome RequireReadable(Revision revision);

  // Calls `visit` for each key in order, with null if it is absent. Revision 0 is the newest.
  using VisitValue = std::function<Outcome(std::size_t index, const mvccpb::KeyValue* found)>;
  Outcome Lookup(std::span<const std::string_view> keys, Revision revision,
                 const VisitValue& visit);

  // Visits the span's keys in order. Each page is read at the newest revision, so a compaction
  // cannot interrupt it.
  Outcome List(const std::function<void(const std::string& key, Revision modified)>& visit);

  // Visits, in key order, the keys whose versions at the two revisions differ.
  using VisitDifference = std::function<Outcome(const std::string& key, bool deleted)>;
  Outcome Compare(const KeySpan& span, Revision from, Revision to, const VisitDifference& visit);
  // Finds a revision in (from, to] at which `span` begins to differ from its state at `from`, or
  // else to + 1. Too costly for etcd, which loads a whole range to filter it.
  Outcome FindChange(const KeySpan& span, Revision from, Revision to, Revision& changed);

  client::Client& client() { return client_; }
  static client::CallOptions Linearizable();
  // Explains a failed read.
  Outcome Report(const client::CallResult& result) const;
  Outcome Report(const client::Watcher& watcher) const { return session_.Report(watcher); }

 private:
  class Cursor;
  HistoryReader(Session& session, const client::ClientOptions& options, KeySpan span,
                std::size_t txn_ops_max);
  Outcome Range(const etcdserverpb::RangeRequest& request, etcdserverpb::RangeResponse& reply);
  client::Result<etcdserverpb::RangeResponse> Probe(Revision revision);
  // A single key is read without a transaction.
  client::Result<etcdserverpb::TxnResponse> Get(std::span<const std::string_view> keys,
                                                Revision revision);

  Session& session_;
  client::Client client_;
  const KeySpan span_;
  std::size_t txn_ops_max_;
  Revision current_ = 0;
  bool is_coppice_ = false;
  etcdserverpb::StatusResponse status_;  // empty if the user may not read it
};

// Whether the status's message contains `text`. etcd's errors share their codes.
bool Mentions(const Status& status, std::string_view text);

}  // namespace coppice::ctl
