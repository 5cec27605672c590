#include "common/api/range_stream.h"

#include <algorithm>
#include <optional>
#include <string_view>
#include <utility>

#include "common/api/errors.h"
#include "common/api/identity.h"
#include "common/api/leader_monitor.h"
#include "common/api/load/stream_limit.h"
#include "common/api/metadata.h"
#include "common/api/methods.h"
#include "common/api/namespace/rewrite.h"
#include "common/api/own_request.h"
#include "common/api/own_writes.h"
#include "common/api/wire/parse.h"
#include "common/io/reservation.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

constexpr std::int64_t kFirstPage = 10;       // keys, of which nobody knows how large they are
constexpr std::size_t kPageBytes = 1U << 20;  // of the later ones, roughly
// Pages from a distant node are larger: so many bytes for each microsecond of the round trip, up to
// what a growing window carries in three round trips.
constexpr std::size_t kPageBytesPerMicro = 64;
constexpr std::size_t kFarPageBytesMax = 5'000'000;
constexpr std::int64_t kFarPageGrowthMax = 8;
constexpr std::size_t kPageShare = 8;  // a page takes at most one in so many of a client's bytes
constexpr std::size_t kPageBytesMax = 16U << 20;  // a larger page is read again with fewer keys
constexpr Micros kPageRetryPause = 50 * kMillisecond;

// What is asked for must be a plain range.
Status Check(std::string_view message) {
  ParsedRange parsed;
  COPPICE_RETURN_IF_ERROR(ParseRange(message, parsed));
  const bool by_key = parsed.op.sort_order == mvcc::SortOrder::kNone ||
                      (parsed.op.sort_order == mvcc::SortOrder::kAscend &&
                       parsed.op.sort_target == mvcc::SortTarget::kKey);
  if (!by_key) {
    return MakeStatus(StatusCode::kUnimplemented,
                      "RangeStream does not support custom sort orders");
  }
  if (parsed.op.filtered()) {
    return MakeStatus(StatusCode::kUnimplemented, "RangeStream does not support revision filters");
  }
  return OkStatus();
}

}  // namespace

// One call. Destroys itself once that is over and no page is on its way.
class RangeStream::Pages final : private OwnAnswers {
 public:
  Pages(RangeStream& owner, rpc::Call& call, const Consistency& consistency,
        std::string_view key_namespace)
      : owner_(owner),
        call_(&call),
        identity_(owner.node_.authenticator(), call),
        consistency_(consistency),
        key_namespace_(key_namespace) {}

  Status Begin(std::string_view message) {
    COPPICE_RETURN_IF_ERROR(ParseMessage(message, next_));
    if (!key_namespace_.empty()) {
      const mvcc::KeyRange range =
          AddNamespace(key_namespace_, mvcc::KeyRange::FromWire(next_.key(), next_.range_end()));
      next_.set_key(range.begin);
      if (!next_.range_end().empty())
        next_.set_range_end(range.unbounded ? std::string(1, '\0') : range.end);
    }
    left_ = next_.limit() > 0 ? next_.limit() : INT64_MAX;
    page_ = next_.count_only() ? left_ : kFirstPage;
    Ask();
    return OkStatus();
  }
  void OnDrained() {
    if (waits_for_client_) Ask();
  }
  void OnDone() {
    call_ = nullptr;
    if (retry_ != 0) owner_.loop_.Cancel(retry_);
    if (!asking_) delete this;
  }

 private:
  ~Pages() = default;

  void AskAt(Time when) {
    retry_ = owner_.loop_.RunAt(when, [this] {
      retry_ = 0;
      Ask();
    });
  }

  void Ask() {
    waits_for_client_ = call_->unsent_bytes() >= rpc::Call::kHighWater;
    if (waits_for_client_) return;
    if (const Time now = owner_.loop_.now(); limit_.Pauses(now)) {
      reservation_.reset();  // other clients must not wait for this one's limit
      return AskAt(limit_.NextCheck(now));
    }
    next_.set_limit(std::min(page_, left_) == INT64_MAX ? 0 : std::min(page_, left_));
    ExtendDeadline();
    Send();
  }

  void Send() {
    retry_ = 0;
    sent_at_ = owner_.loop_.now();
    Request request;
    request.method = Method::kRange;
    identity_.SetCaller(request);
    request.consistency = consistency_;
    request.consistency.require_leader = false;  // LeaderMonitor enforces it
    request.deadline = deadline_;
    if (!begun_) AwaitOwnRevisions(*call_, sent_at_, request);
    asking_ = true;
    MakeOwnRequest(begun_ ? owner_.node_ : owner_.limited_, request, next_.SerializeAsString(),
                   *this);
  }

  // The first large page reserves memory for the rest of the stream, so the oldest stream ends
  // first.
  bool Postpone(std::uint64_t bytes) override {
    if (call_ == nullptr) {
      delete this;
      return true;
    }
    if (bytes <= io::Reservation::kExemptBytes) return false;
    if (bytes > kPageBytesMax && page_ > 1) {
      page_ = std::max<std::int64_t>(page_ / static_cast<std::int64_t>(bytes / kPageBytes), 1);
      asking_ = false;
      AskAt(owner_.loop_.now());
      return true;
    }
    const std::size_t wanted = std::max<std::size_t>(bytes, 2 * kPageBytes);  // pages grow
    if (!reservation_ || !reservation_->TryResize(wanted)) {
      reservation_.emplace(owner_.loop_, call_->Hold(0).budget(), call_->origin());
      asking_ = reservation_->Acquire(wanted, [this] { Ask(); });
      reservation_->EvictIfStalled([this] { return Progress(); },
                                   [this](const Status& status) { call_->Evict(status); });
    }
    return !asking_;
  }

  std::optional<std::uint64_t> Progress() const {
    if (asking_ || call_->unsent_bytes() == 0) return std::nullopt;
    return call_->delivered_bytes();
  }

  Time ExtendDeadline() override {
    if (call_ == nullptr) return 0;
    deadline_ = std::min(call_->deadline(), owner_.loop_.now() + kDefaultTimeout);
    return deadline_;
  }

  void OnAnswer(const Status& status, std::string_view response) override {
    asking_ = false;
    if (call_ == nullptr) return delete this;
    // A proxy may lose its backend in the middle of a page.
    if (begun_ && status.code() == StatusCode::kUnavailable && owner_.loop_.now() < deadline_) {
      retry_ = owner_.loop_.RunAt(owner_.loop_.now() + kPageRetryPause, [this] { Send(); });
      return;
    }
    etcdserverpb::RangeStreamResponse out;
    etcdserverpb::RangeResponse& page = *out.mutable_range_response();
    const Status parsed = status.ok() ? ParseMessage(response, page) : status;
    if (!parsed.ok()) return call_->Finish(StreamStatusOf(parsed));
    const std::size_t uncharged = begun_ ? response.size() : 0;
    if (!begun_) Pin(page);
    round_trip_ = std::min(round_trip_, owner_.loop_.now() - sent_at_);
    left_ -= std::min<std::int64_t>(left_, page.kvs_size());
    const bool last = !page.more() || left_ == 0;
    limit_.Spend(owner_.loop_.now(), last ? 0 : 1, uncharged);
    if (!last) Advance(page, response.size());
    for (auto& kv : *page.mutable_kvs()) kv.mutable_key()->erase(0, key_namespace_.size());
    page.clear_header();
    page.clear_count();
    if (last) {
      *page.mutable_header() = header_;
      page.set_count(count_);
    } else {
      page.clear_more();
    }
    if (response.size() > 2 * kPageBytes) WriteLeadingChunks(page);
    Write(out);
    last ? call_->Finish(OkStatus()) : Ask();
  }

  void Write(const etcdserverpb::RangeStreamResponse& chunk) {
    const std::string bytes = chunk.SerializeAsString();
    const std::string_view piece = bytes;
    call_->Write({&piece, 1});
  }

  // Leaves only the last chunk's keys in `page`. Many clients refuse messages over 4 MiB.
  void WriteLeadingChunks(etcdserverpb::RangeResponse& page) {
    etcdserverpb::RangeStreamResponse chunk;
    auto& kvs = *chunk.mutable_range_response()->mutable_kvs();
    std::size_t bytes = 0;
    for (auto& kv : *page.mutable_kvs()) {
      if (bytes >= kPageBytes) {
        Write(chunk);
        kvs.Clear();
        bytes = 0;
      }
      bytes += kv.ByteSizeLong();
      kvs.Add()->Swap(&kv);
    }
    page.mutable_kvs()->Swap(&kvs);
  }

  // What follows is of the same revision, from whichever node has it.
  void Pin(const etcdserverpb::RangeResponse& page) {
    begun_ = true;
    header_ = page.header();
    count_ = page.count();
    RaiseReadRevision(*call_, header_.revision());
    if (next_.revision() <= 0) next_.set_revision(header_.revision());
    consistency_ = {};
    consistency_.mode = ReadMode::kSerializable;
    consistency_.min_revision = header_.revision();
  }

  void Advance(const etcdserverpb::RangeResponse& page, std::size_t bytes) {
    next_.set_key(page.kvs(page.kvs_size() - 1).key() + '\0');
    if (const std::size_t wanted = FarPageBytes(); wanted > kPageBytes) {
      const auto keys = static_cast<std::size_t>(page.kvs_size()) * wanted / bytes;
      page_ =
          std::clamp<std::int64_t>(static_cast<std::int64_t>(keys), 1, page_ * kFarPageGrowthMax);
      return;
    }
    if (bytes < kPageBytes / 2) page_ *= 2;
    if (bytes > kPageBytes * 2) page_ = std::max<std::int64_t>(page_ / 2, 1);
  }

  std::size_t FarPageBytes() {
    const Charge probe = call_->Hold(0);
    const std::size_t allowed = probe.account() == nullptr ? SIZE_MAX : probe.account()->max();
    return std::min({static_cast<std::size_t>(round_trip_) * kPageBytesPerMicro, kFarPageBytesMax,
                     allowed / kPageShare});
  }

  RangeStream& owner_;
  rpc::Call* call_;  // null once it is over
  Identity identity_;
  StreamLimit limit_{owner_.limits_, identity_};
  Consistency consistency_;
  const std::string_view key_namespace_;
  etcdserverpb::RangeRequest next_;
  std::int64_t left_ = 0;  // keys that may still be sent
  std::int64_t page_ = 0;  // so many at once
  bool begun_ = false;
  etcdserverpb::ResponseHeader header_;  // of the first page, as is the count of all keys
  std::int64_t count_ = 0;
  Time deadline_ = 0;  // of the page, including its retries
  Time sent_at_ = 0;
  Micros round_trip_ = kNever;  // the shortest time that a page took
  io::Loop::TimerId retry_ = 0;
  std::optional<io::Reservation> reservation_;
  bool asking_ = false;
  bool waits_for_client_ = false;
};

void RangeStream::OnMessage(rpc::Call& call, std::string_view message) {
  const ListenerDefault& by_listener = DefaultAt(listener_defaults_, call.listener());
  Consistency consistency;
  Status status = Check(message);
  if (status.ok()) {
    status = ResolveCall(call.metadata(), by_listener, Method::kRangeStream, message, consistency);
  }
  if (!status.ok()) return call.Finish(status);
  auto* const pages = new Pages(*this, call, consistency, by_listener.key_namespace);
  call.context = pages;
  if (const Status begun = pages->Begin(message); !begun.ok()) call.Finish(begun);
}

void RangeStream::OnDrained(rpc::Call& call) {
  if (call.context != nullptr) static_cast<Pages*>(call.context)->OnDrained();
}

void RangeStream::OnDone(rpc::Call& call) {
  if (call.context != nullptr) static_cast<Pages*>(std::exchange(call.context, nullptr))->OnDone();
}

}  // namespace coppice::api
