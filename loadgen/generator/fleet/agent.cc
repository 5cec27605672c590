#include "loadgen/generator/fleet/agent.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "client/credentials.h"
#include "common/base/coding.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kLaneRetryAfter = 500 * kMillisecond;  // as in etcd's Go client
constexpr int kRenewalsPerTtl = 3;
constexpr int kCallBits = 8;  // a tag holds the lane's attempt, and then the call

bool LogsIn(const Options& options) {
  return !options.tokens.empty() && !options.tokens.front().empty();
}

}  // namespace

Agent::Agent(Fleet& fleet, std::size_t number)
    : fleet_(fleet),
      number_(number),
      redial_(fleet.options.targets.size(), fleet.options.same_target ? 0 : number),
      lease_lane_{Login([this](const auto& token) { OnLogin(lease_lane_, token); })},
      watch_lane_{Login([this](const auto& token) { OnLogin(watch_lane_, token); })},
      watches_{Watch{PrefixView(fleet.options.keys)}, Watch{PrefixView(fleet.options.group_size)}} {
  Connect();
  RenewAt(fleet_.loop.now() + fleet_.rng.Between(1, fleet_.options.ttl / kRenewalsPerTtl));
}

// --- The connection

void Agent::Connect() {
  const Options& options = fleet_.options;
  moving_ = false;
  connection_ = std::make_unique<rpc::ClientConnection>(fleet_.loop, fleet_.pool);
  // A template takes over 1 KiB, so the methods share them.
  std::vector<rpc::Header> metadata;
  if (LogsIn(options)) {
    metadata.emplace_back(client::kTokenKey, "");
    authenticate_ = Login::Prepare(*connection_, options.timeout);
  }
  streaming_ = connection_->Prepare("", metadata);
  unary_ = options.timeout > 0 ? connection_->Prepare("", metadata, options.timeout) : streaming_;
  const Endpoint& target = options.targets[redial_.target()];
  connection_->SetConnectTimeout(Redial::kConnectTimeout);
  connection_->Connect(
      target.host, target.port, [this](const Status& status) { OnConnection(status); },
      options.filter);
}

void Agent::OnConnection(const Status& status) {
  if (moving_) return;
  if (!status.ok()) {
    fleet_.CountError(status);
    return Move();
  }
  Begin(lease_lane_);
  Begin(watch_lane_);
}

// A full server accepts a connection and closes it, so only a reply shows that one works.
void Agent::OnAnswered() {
  if (std::exchange(answered_, true)) return;
  ++fleet_.agents_at[redial_.target()];
  if (std::exchange(ever_answered_, true)) ++fleet_.result.reconnects;
}

void Agent::Move() {
  if (std::exchange(moving_, true)) return;
  Reset(lease_lane_);
  Reset(watch_lane_);
  Micros pause = 0;
  if (std::exchange(answered_, false)) {
    --fleet_.agents_at[redial_.target()];
    redial_.Lost(fleet_.rng);
  } else {
    pause = redial_.Failed(fleet_.rng);
  }
  // An observer must not destroy its connection.
  fleet_.loop.RunAt(fleet_.loop.now() + pause, [this] { Connect(); });
}

// --- Both lanes

void Agent::Begin(Lane& lane) {
  if (moving_) return;
  const Options& options = fleet_.options;
  if (!LogsIn(options)) return Continue(lane);
  if (!lane.login.Start(*connection_, authenticate_, options, UserOf(options, number_))) Move();
}

void Agent::OnLogin(Lane& lane, const StatusOr<std::string>& token) {
  if (moving_) return;
  if (!token.ok()) return Retry(lane, token.status());
  OnAnswered();
  lane.token = *token;
  Continue(lane);
}

void Agent::Continue(Lane& lane) {
  if (&lane == &lease_lane_) return ContinueLease();
  if (!Start(Call::kWatch, kWatchPath, nullptr)) return;
  Follow(kConfig);
  if (!moving_) Follow(kGroup);
}

void Agent::Reset(Lane& lane) {
  ++lane.attempt;
  if (lane.stream >= 0) connection_->Cancel(std::exchange(lane.stream, -1));
  if (&lane == &lease_lane_) {
    renewing_ = false;
  } else {
    for (Watch& watch : watches_) watch.created = false;
  }
  UpdateState();
}

// After a GOAWAY, as in gRPC, the agent stays until it needs a new call.
void Agent::Retry(Lane& lane, const Status& error) {
  fleet_.CountError(error);
  if (!connection_->connected()) return Move();
  Reset(lane);
  fleet_.loop.RunAt(fleet_.loop.now() + kLaneRetryAfter, [this, &lane, attempt = lane.attempt] {
    if (lane.attempt == attempt) Begin(lane);
  });
}

bool Agent::Start(Call call, std::string_view path, const std::string* request) {
  Lane& lane = LaneOf(call);
  const auto headers = request != nullptr ? unary_ : streaming_;
  connection_->Set(headers, ":path", path);
  if (LogsIn(fleet_.options)) connection_->Set(headers, client::kTokenKey, lane.token);
  const std::uint64_t tag = lane.attempt << kCallBits | static_cast<std::uint64_t>(call);
  const auto handle = request != nullptr ? connection_->Unary(headers, *request, tag, *this)
                                         : connection_->Stream(headers, tag, *this);
  if (request == nullptr) lane.stream = handle;
  if (handle < 0) Move();
  return handle >= 0;
}

void Agent::UpdateState() {
  const bool up = renewing_ && watches_[kConfig].created && watches_[kGroup].created;
  if (std::exchange(up_, up) == up) return;
  if (!up) return fleet_.outages.Down(number_ - fleet_.options.first_agent, fleet_.clock.Now());
  fleet_.outages.Up(fleet_.clock.Now());
  if (fleet_.outages.all_up()) fleet_.on_all_up();
}

void Agent::OnMessage(std::uint64_t tag, std::string_view message) {
  const auto call = static_cast<Call>(tag % (1U << kCallBits));
  if (tag >> kCallBits != LaneOf(call).attempt) return;
  OnAnswered();
  if (call == Call::kGrant || call == Call::kKeepAlive) OnLeaseReply(call, message);
  if (call == Call::kWatch) OnWatchReply(message);
  if (call >= Call::kListConfig) OnList(call == Call::kListConfig ? kConfig : kGroup, message);
}

void Agent::OnFinish(std::uint64_t tag, const Status& status) {
  const auto call = static_cast<Call>(tag % (1U << kCallBits));
  Lane& lane = LaneOf(call);
  if (tag >> kCallBits != lane.attempt) return;
  if (call == Call::kPut && status.code() == StatusCode::kNotFound) return LoseLease();
  if (!status.ok()) return Retry(lane, status);
  if (call == Call::kKeepAlive || call == Call::kWatch) {
    return Retry(lane, MakeStatus(StatusCode::kUnavailable, "the server ended a stream"));
  }
  if (call >= Call::kListConfig) return Follow(call == Call::kListConfig ? kConfig : kGroup);
  fleet_.CountReply(call == Call::kGrant ? kGrantSeries : kPutSeries, sent_at_);
  registered_ = call == Call::kPut;
  ContinueLease();
}

// --- The lease

void Agent::ContinueLease() {
  const Options& options = fleet_.options;
  std::string request;
  sent_at_ = fleet_.clock.Now();
  if (lease_ == 0) {
    PutIntField(request, 1, static_cast<std::uint64_t>(options.ttl / kSecond));
    Start(Call::kGrant, "/etcdserverpb.Lease/LeaseGrant", &request);
  } else if (!registered_) {
    EncodePut(request, GroupPrefix(options, number_) + std::to_string(number_ % options.group_size),
              StampedValue(options, fleet_.clock.UnixMicros()));
    PutIntField(request, 3, lease_);
    Start(Call::kPut, kPutPath, &request);
  } else if (Start(Call::kKeepAlive, "/etcdserverpb.Lease/LeaseKeepAlive", nullptr)) {
    sent_at_ = kNever;
    Renew();
  }
}

// The schedule does not depend on the replies, so the agents' renewals stay evenly spread.
void Agent::RenewAt(Time when) {
  fleet_.loop.RunAt(when, [this, when] {
    Renew();
    RenewAt(when + fleet_.options.ttl / kRenewalsPerTtl);
  });
}

void Agent::Renew() {
  if (lease_lane_.stream < 0) return;  // a new stream begins with a renewal
  renew_again_ = sent_at_ != kNever;
  if (renew_again_) return;
  sent_at_ = fleet_.clock.Now();
  std::string request;
  PutIntField(request, 1, lease_);
  connection_->Send(lease_lane_.stream, request);
}

void Agent::OnLeaseReply(Call call, std::string_view message) {
  std::int64_t ttl_s = 0;
  ForEachNumber(message, [&](std::uint32_t field, std::uint64_t value) {
    if (field == 2 && call == Call::kGrant) lease_ = value;
    if (field == 3) ttl_s = static_cast<std::int64_t>(value);
    return true;
  });
  const Time now = fleet_.clock.Now();
  const Micros unrenewed = now - std::exchange(replied_at_, now);
  if (call == Call::kGrant) return;
  FleetSummary& summary = fleet_.result.fleet;
  summary.longest_unrenewed = std::max(summary.longest_unrenewed, unrenewed);
  if (ttl_s <= 0) return LoseLease();
  if (unrenewed / kSecond >= ttl_s) ++summary.overdue;
  if (sent_at_ == kNever) return;  // a reply that was not asked for
  fleet_.CountReply(kRenewalSeries, sent_at_);
  renewed_as_of_ = std::exchange(sent_at_, kNever);
  renewing_ = true;
  UpdateState();
  if (renew_again_) Renew();
}

// The agent registers again, as a service would.
void Agent::LoseLease() {
  ++fleet_.result.fleet.lost;
  lease_ = 0;
  registered_ = false;
  Reset(lease_lane_);
  Begin(lease_lane_);
}

// --- The watches

void Agent::Follow(std::size_t prefix) {
  Watch& watch = watches_[prefix];
  const std::string key =
      prefix == kConfig ? ConfigPrefix(fleet_.options) : GroupPrefix(fleet_.options, number_);
  std::string end = key;
  ++end.back();
  std::string request;
  if (watch.view.revision() == 0) {
    watch.id = 0;
    watch.listing_since = fleet_.clock.Now();
    EncodeGet(request, key, /*serializable=*/false, end);
    Start(prefix == kConfig ? Call::kListConfig : Call::kListGroup, kRangePath, &request);
    return;
  }
  watch.id = ++last_watch_id_;
  EncodeWatchCreate(request, {key, end, watch.view.revision() + 1, watch.id});
  connection_->Send(watch_lane_.stream, request);
}

void Agent::OnList(std::size_t prefix, std::string_view message) {
  PrefixView& view = watches_[prefix].view;
  Revision revision = 0;
  view.Clear();
  const bool valid = ScanListReply(message, revision, [&view](const KeyValueView& kv) {
    view.AddListed(NumberOfKey(kv.key), kv.version);
    return true;
  });
  if (!valid || revision == 0) {
    ++fleet_.result.watch.wrong;
    return Retry(watch_lane_, MakeStatus(StatusCode::kDataLoss, "a list is malformed"));
  }
  view.EndList(revision);
  fleet_.CountReply(kMixedListSeries, watches_[prefix].listing_since);
}

void Agent::OnWatchReply(std::string_view message) {
  WatchReply reply;
  if (!ScanWatchReply(message, reply)) ++fleet_.result.watch.wrong;
  if (reply.canceled && reply.compact_revision == 0) {
    return Retry(watch_lane_,
                 MakeStatus(StatusCode::kAborted,
                            "a watch was canceled: " + std::string(reply.cancel_reason)));
  }
  const std::size_t prefix = reply.watch_id == watches_[kConfig].id ? kConfig : kGroup;
  Watch& watch = watches_[prefix];
  if (reply.watch_id != watch.id || watch.id == 0) return;
  if (reply.canceled) {
    ++fleet_.result.fleet.relists;
    watch.created = false;
    watch.view.Clear();
    UpdateState();
    return Follow(prefix);
  }
  for (EventView event; NextEvent(reply.events, event);) OnEvent(prefix, event);
  if (!reply.events.empty()) ++fleet_.result.watch.wrong;
  if (!reply.created) return;
  watch.created = true;
  if (fleet_.measuring && prefix == kConfig) ++fleet_.result.watch.resumed;
  UpdateState();
}

void Agent::OnEvent(std::size_t prefix, const EventView& event) {
  WatchSummary& summary = fleet_.result.watch;
  const PrefixView::Verdict verdict = watches_[prefix].view.Apply(
      NumberOfKey(event.kv.key), event.is_delete ? 0 : event.kv.version, event.kv.mod_revision);
  summary.gaps += verdict == PrefixView::Verdict::kGap;
  summary.repeats += verdict == PrefixView::Verdict::kRepeat;
  if (!fleet_.measuring) return;
  ++summary.events;
  const std::int64_t sent = StampOf(event.kv.value);
  if (prefix == kConfig && sent >= fleet_.measuring_since_unix_us) {
    summary.latency.Add(fleet_.clock.UnixMicros() - sent);
  }
}

}  // namespace coppice::loadgen
