#include "client/ctl/history/reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "client/ctl/text.h"
#include "common/base/printable.h"

namespace coppice::ctl {
namespace {

constexpr Micros kHistoryTimeout = 30 * kSecond;
constexpr Micros kNoTimeLimit = 365 * 24 * 3600 * kSecond;
constexpr std::size_t kLookupBytes = 2U << 20;
// Before 3.7, etcd loads a page's values even if only its keys are wanted.
constexpr std::int64_t kEtcdPageKeys = 500;
constexpr std::int64_t kCoppicePageKeys = 5000;

client::ClientOptions HistoryClientOptions(const Context& context) {
  client::ClientOptions options = context.session.OptionsFor(context.session.endpoints());
  if (!context.options.command_timeout_given) {
    options.timeout = std::max(options.timeout, kHistoryTimeout);
  }
  // A slow read must not be repeated on one member after another.
  options.attempt_timeout = options.timeout / 2;
  return options;
}

etcdserverpb::RangeRequest RequestForSpan(const KeySpan& span, Revision revision) {
  etcdserverpb::RangeRequest request;
  request.set_key(span.key);
  request.set_range_end(span.end);
  request.set_revision(revision);
  request.set_keys_only(true);
  return request;
}

}  // namespace

// Cursor pages through the keys of one revision, without their values.
class HistoryReader::Cursor {
 public:
  Cursor(HistoryReader& reader, const KeySpan& span, Revision revision)
      : reader_(reader), request_(RequestForSpan(span, revision)) {
    request_.set_limit(reader.is_coppice() ? kCoppicePageKeys : kEtcdPageKeys);
    page_.set_more(true);
  }

  // The first call moves to the first key.
  Outcome Next() {
    if (++at_ < page_.kvs_size() || !page_.more()) return {};
    if (!page_.kvs().empty()) request_.set_key(page_.kvs().rbegin()->key() + '\0');
    at_ = 0;
    return reader_.Range(request_, page_);
  }
  bool ended() const { return at_ >= page_.kvs_size(); }
  const mvccpb::KeyValue& pair() const { return page_.kvs(at_); }

 private:
  HistoryReader& reader_;
  etcdserverpb::RangeRequest request_;
  etcdserverpb::RangeResponse page_;
  int at_ = 0;
};

bool Mentions(const Status& status, std::string_view text) {
  return MessageOf(status).find(text) != std::string_view::npos;
}

KeySpan KeySpan::OfPrefix(const std::string& prefix) {
  return {prefix.empty() ? std::string(1, '\0') : prefix, PrefixEnd(prefix)};
}

HistoryReader::HistoryReader(Context& context, KeySpan span, std::size_t txn_ops_max)
    : HistoryReader(context.session, HistoryClientOptions(context), std::move(span), txn_ops_max) {}

HistoryReader::HistoryReader(Session& session, const client::ClientOptions& options, KeySpan span,
                             std::size_t txn_ops_max)
    : session_(session), client_(options), span_(std::move(span)), txn_ops_max_(txn_ops_max) {}

HistoryReader HistoryReader::Patient() const {
  client::ClientOptions options = session_.OptionsFor(session_.endpoints());
  options.timeout = kNoTimeLimit;
  options.unreached_passes_max = 0;
  return {session_, options, span_, txn_ops_max_};
}

client::CallOptions HistoryReader::Linearizable() {
  return {.mode = ReadMode::kLinearizable};
}

Outcome HistoryReader::Report(const client::CallResult& result) const {
  if (result.ok()) return {};
  Outcome failed = session_.Report(result);
  if (failed && Mentions(result.status, "permission denied")) {
    failed->message += span_.key == std::string(1, '\0')
                           ? ": the user may not read all keys; name a prefix with --prefix"
                           : fmt::format(": the user may not read {}\"{}\"",
                                         span_.end.empty() ? "" : "the whole range that starts at ",
                                         Printable(span_.key));
  }
  return failed;
}

Outcome HistoryReader::Range(const etcdserverpb::RangeRequest& request,
                             etcdserverpb::RangeResponse& reply) {
  auto result = client_.Range(request, Linearizable());
  reply = std::move(result.reply);
  return Report(result);
}

client::Result<etcdserverpb::RangeResponse> HistoryReader::Probe(Revision revision) {
  return client_.Range(RequestForSpan({span_.key, ""}, revision), Linearizable());
}

Outcome HistoryReader::Refresh() {
  const auto probe = Probe(0);
  if (!probe.ok()) return Report(probe);
  current_ = probe.reply.header().revision();
  is_coppice_ = probe.served.by != client::Served().by;
  auto status = client_.Call<etcdserverpb::StatusResponse>(Kind::kRead, {.in_session = false},
                                                           Unary(&MaintenanceStub::Status));
  if (status.ok()) status_ = std::move(status.reply);
  return {};
}

Outcome HistoryReader::OldestFrom(Revision from, Revision& oldest) {
  oldest = current_;
  for (Revision at = from; from < oldest; at = from + (oldest - from) / 2) {
    const auto probe = Probe(at);
    if (probe.ok()) {
      oldest = at;
    } else if (Mentions(probe.status, "has been compacted")) {
      from = at + 1;
    } else {
      return Report(probe);
    }
  }
  return {};
}

Outcome HistoryReader::RequireReadable(Revision revision) {
  if (revision > current_) {
    return Error(
        fmt::format("revision {} is in the future: the cluster is at {}", revision, current_));
  }
  Revision oldest = 0;
  if (Outcome failed = OldestFrom(revision, oldest)) return failed;
  if (oldest == revision) return {};
  return Error(
      fmt::format("the state at revision {} has been compacted: the history starts at {}. "
                  "`snapshot extract` can put keys back from a backup",
                  revision, oldest));
}

client::Result<etcdserverpb::TxnResponse> HistoryReader::Get(std::span<const std::string_view> keys,
                                                             Revision revision) {
  etcdserverpb::TxnRequest txn;
  for (const std::string_view key : keys) {
    etcdserverpb::RangeRequest& get = *txn.add_success()->mutable_request_range();
    get.set_key(std::string(key));
    get.set_revision(revision);
  }
  if (keys.size() > 1) return client_.Txn(txn, Linearizable());
  return client_.Call<etcdserverpb::TxnResponse>(
      Kind::kRead, Linearizable(), [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
        return stubs.kv->Range(&call, txn.success(0).request_range(),
                               out.add_responses()->mutable_response_range());
      });
}

Outcome HistoryReader::Lookup(std::span<const std::string_view> keys, Revision revision,
                              const VisitValue& visit) {
  std::size_t batch = 4;  // follows the size of the values
  for (std::size_t at = 0; at < keys.size();) {
    const std::size_t wanted =
        bugs().fragile_read_txn ? 1 : std::min({batch, txn_ops_max_, keys.size() - at});
    const auto result = Get(keys.subspan(at, wanted), revision);
    if (!result.ok()) {
      const bool too_long = Mentions(result.status, "too many operations");
      const bool too_large = result.status.code() == StatusCode::kResourceExhausted ||
                             Mentions(result.status, "too large");
      if (wanted == 1 || !(too_long || too_large)) return Report(result);
      (too_long ? txn_ops_max_ : batch) = wanted / 2;
      continue;
    }
    if (std::cmp_not_equal(result.reply.responses_size(), wanted)) {
      return Error("the server did not answer each read of a transaction");
    }
    for (const etcdserverpb::ResponseOp& response : result.reply.responses()) {
      const auto& found = response.response_range().kvs();
      if (Outcome failed = visit(at++, found.empty() ? nullptr : &found[0])) return failed;
    }
    const std::size_t fit = wanted * kLookupBytes / (result.reply.ByteSizeLong() + 1);
    batch = std::clamp<std::size_t>(fit, 1, std::min(2 * batch, kTxnOpsDefault));
  }
  return {};
}

Outcome HistoryReader::List(const std::function<void(const std::string&, Revision)>& visit) {
  for (Cursor cursor(*this, span_, 0);;) {
    if (Outcome failed = cursor.Next()) return failed;
    if (cursor.ended()) return {};
    visit(cursor.pair().key(), cursor.pair().mod_revision());
  }
}

Outcome HistoryReader::Compare(const KeySpan& span, Revision from, Revision to,
                               const VisitDifference& visit) {
  Cursor before(*this, span, from);
  Cursor after(*this, span, to);
  for (int order = 0;;) {
    if (Outcome failed = order <= 0 ? before.Next() : Outcome()) return failed;
    if (Outcome failed = order >= 0 ? after.Next() : Outcome()) return failed;
    if (before.ended() && after.ended()) return {};
    order = before.ended()  ? 1
            : after.ended() ? -1
                            : before.pair().key().compare(after.pair().key());
    if (order == 0 && before.pair().mod_revision() == after.pair().mod_revision()) continue;
    if (Outcome failed = visit((order < 0 ? before : after).pair().key(), order < 0)) return failed;
  }
}

Outcome HistoryReader::FindChange(const KeySpan& span, Revision from, Revision to,
                                  Revision& changed) {
  etcdserverpb::RangeRequest request = RequestForSpan(span, from);
  request.set_limit(1);
  request.set_min_mod_revision(from + 1);  // The count ignores filters.
  etcdserverpb::RangeResponse reply;
  if (Outcome failed = Range(request, reply)) return failed;
  const std::int64_t count = reply.count();
  changed = to + 1;
  for (Revision at = from + 1; from + 1 < changed; at = from + (changed - from) / 2) {
    request.set_revision(at);
    if (Outcome failed = Range(request, reply)) return failed;
    (reply.count() == count && reply.kvs().empty() ? from : changed) = at;
  }
  return {};
}

}  // namespace coppice::ctl
