#include "voter/attach/feed.h"

#include <fmt/format.h>

#include <string>
#include <utility>

#include "common/base/mutant.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {

// Fragments would cost etcd quadratic time, and prev_kv a read for each event.
Feed::Feed(Context& context, Calls& calls, std::size_t bytes_max, Span span)
    : context_(context), calls_(calls), bytes_max_(bytes_max), span_(span), heard_at_(context.now) {
  etcdserverpb::WatchRequest request;
  etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
  create.set_key(std::string(1, '\0'));
  create.set_range_end(std::string(1, '\0'));
  create.set_start_revision(span.first);
  call_ = calls_.Start({.kind = Call::Kind::kStream,
                        .method = api::Method::kWatch,
                        .request = request.SerializeAsString()},
                       kNever, [this](const Reply& reply) { Take(reply); });
}

void Feed::Take(const Reply& reply) {
  etcdserverpb::WatchResponse response;
  if (reply.last || !response.ParseFromString(reply.message)) {
    const Status ended = MakeStatus(StatusCode::kUnavailable, "the stream has ended");
    return calls_.Fail(api::Method::kWatch, reply.status.ok() ? ended : reply.status);
  }
  if (response.canceled() || response.compact_revision() != 0) {
    return calls_.Fail(api::Method::kWatch,
                       response.compact_revision() != 0
                           ? api::ToStatus(api::EtcdError::kCompacted)
                           : MakeStatus(StatusCode::kCancelled, response.cancel_reason()));
  }
  heard_at_ = context_.now;
  if (response.created()) {
    received_ = began_after_ = span_.first == 0 ? response.header().revision() : span_.first - 1;
  }
  bool first = true;
  for (mvccpb::Event& event : *response.mutable_events()) {
    mvccpb::KeyValue& kv = *event.mutable_kv();
    // etcd reads the revision of `created` after the watch has begun.
    if (kv.mod_revision() <= began_after_) continue;
    if (kv.mod_revision() > span_.last && received_ >= span_.last) break;
    mvcc::MirrorRow row{.key = std::move(*kv.mutable_key()), .revision = kv.mod_revision()};
    if (event.type() == mvccpb::Event::PUT) {
      row.value = std::move(*kv.mutable_value());
      row.create = kv.create_revision();
      row.version = kv.version();
      row.lease = kv.lease();
    }
    if (!Add(std::move(row), std::exchange(first, false))) return;
  }
  if (bytes_ <= bytes_max_ && received_ < span_.last) return;
  calls_.Cancel(call_);
  open_ = false;
}

// An event's place in its revision is its sub-revision. A revision never spans two responses.
bool Feed::Add(mvcc::MirrorRow row, bool first_of_response) {
  const bool continues = !first_of_response && row.revision == received_;
  const bool follows =
      row.revision == received_ + 1 || (COPPICE_MUTANT(kIgnoreGap) && row.revision > received_);
  if (!row.valid() || !(continues || follows)) {
    calls_.Fail(fmt::format("its watch sent revision {} after {}", row.revision, received_));
    return false;
  }
  if (!continues) spool_.push_back({.revision = row.revision, .arrived = context_.now});
  received_ = row.revision;
  Spooled& spooled = spool_.back();
  row.sub = static_cast<std::uint32_t>(spooled.rows.size());
  spooled.bytes += row.bytes();
  bytes_ += row.bytes();
  spooled.rows.push_back(std::move(row));
  return true;
}

Feed::Spooled Feed::Pop() {
  Spooled first = std::move(spool_.front());
  spool_.pop_front();
  bytes_ -= first.bytes;
  return first;
}

}  // namespace coppice::attach
