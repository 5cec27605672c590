#include "voter/attach/feed.h"

#include <fmt/format.h>

#include <string>
#include <utility>

#include "common/base/mutant.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr int kFieldsPerStep = 2000;  // about 1 ms

}  // namespace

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
                       kNever, [this](Reply& reply) { Take(reply); });
}

void Feed::Take(Reply& reply) {
  if (reply.last) {
    const Status ended = MakeStatus(StatusCode::kUnavailable, "the stream has ended");
    return calls_.Fail(api::Method::kWatch, reply.status.ok() ? ended : reply.status);
  }
  bytes_ += inbox_.emplace_back(std::move(reply.message)).size();
  if (inbox_.size() == 1) Step();
  if (bytes_ > bytes_max_) EndWatch();
}

void Feed::EndWatch() {
  if (std::exchange(watching_, false)) calls_.Cancel(call_);
}

// A revision never spans two responses.
void Feed::Step() {
  for (int left = kFieldsPerStep; left > 0 && has_work() && calls_.failure().empty(); --left) {
    heard_at_ = context_.now;
    const std::string_view response = inbox_.front();
    WireReader in(response.substr(parsed_));
    if (WireField field; in.Next(field)) TakeField(response, field);
    if (in.failed()) return calls_.Fail(api::Method::kWatch, api::Malformed("WatchResponse"));
    parsed_ = response.size() - in.left();
    if (!in.done()) continue;
    EndRevision();
    bytes_ -= std::exchange(parsed_, 0);
    inbox_.pop_front();
    if (received_ >= span_.last) EndWatch();
  }
}

void Feed::TakeField(std::string_view response, const WireField& field) {
  using Response = etcdserverpb::WatchResponse;
  if (field.number == Response::kEventsFieldNumber) return AddEvent(field.bytes);
  if (field.varint == 0) return;
  if (field.number == Response::kCreatedFieldNumber) {
    const auto revision =
        static_cast<Revision>(VarintFieldOf(BytesFieldOf(response, Response::kHeaderFieldNumber),
                                            etcdserverpb::ResponseHeader::kRevisionFieldNumber));
    received_ = began_after_ = span_.first == 0 ? revision : span_.first - 1;
  } else if (field.number == Response::kCanceledFieldNumber ||
             field.number == Response::kCompactRevisionFieldNumber) {
    calls_.Fail(api::Method::kWatch,
                VarintFieldOf(response, Response::kCompactRevisionFieldNumber) != 0
                    ? api::ToStatus(api::EtcdError::kCompacted)
                    : MakeStatus(StatusCode::kCancelled,
                                 BytesFieldOf(response, Response::kCancelReasonFieldNumber)));
  }
}

// An event's place in its revision is its sub-revision.
void Feed::AddEvent(std::string_view bytes) {
  mvccpb::Event event;
  const bool parsed = event.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  mvccpb::KeyValue& kv = *event.mutable_kv();
  mvcc::MirrorRow row{.key = std::move(*kv.mutable_key()), .revision = kv.mod_revision()};
  if (event.type() == mvccpb::Event::PUT) {
    row.value = std::move(*kv.mutable_value());
    row.create = kv.create_revision();
    row.version = kv.version();
    row.lease = kv.lease();
  }
  if (!parsed || !row.valid()) return calls_.Fail(api::Method::kWatch, api::Malformed("Event"));
  if (row.revision != building_.revision) {
    EndRevision();
    // etcd reads the revision of `created` after the watch has begun.
    if (row.revision <= began_after_ || received_ >= span_.last) return;
    if (row.revision != received_ + 1 &&
        !(COPPICE_MUTANT(kIgnoreGap) && row.revision > received_)) {
      return calls_.Fail(
          fmt::format("its watch sent revision {} after {}", row.revision, received_));
    }
    building_ = {.revision = row.revision, .arrived = context_.now};
  }
  row.sub = static_cast<std::uint32_t>(building_.rows.size());
  building_.bytes += row.bytes();
  bytes_ += row.bytes();
  building_.rows.push_back(std::move(row));
}

void Feed::EndRevision() {
  if (building_.revision == 0) return;
  received_ = building_.revision;
  spool_.push_back(std::exchange(building_, {}));
}

Feed::Spooled Feed::Pop() {
  Spooled first = std::move(spool_.front());
  spool_.pop_front();
  bytes_ -= first.bytes;
  return first;
}

}  // namespace coppice::attach
