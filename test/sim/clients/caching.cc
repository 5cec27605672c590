#include "test/sim/clients/caching.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>
#include <variant>

#include "client/cache_floors.h"
#include "client/cache_reads.h"
#include "client/session_revision.h"
#include "test/sim/clients/account.h"

namespace coppice::sim {
namespace {

constexpr std::uint64_t kStreamCaches = 10'000;
constexpr int kFirstCacheTag = 10'000;  // above the numbers in other clients' tags
constexpr Micros kCacheReadPause = 100 * kMillisecond;
constexpr Micros kCacheWritePause = 700 * kMillisecond;

client::CacheCoreOptions DrawCacheOptions(const ClientWorld& world, Rng& rng) {
  // RequestDraw writes k/0 to k/12, and most often the first two.
  constexpr const char* kPrefixes[] = {"k/1", "k/1", "k/1", "k/7", "k/", ""};
  client::CacheCoreOptions options;
  options.prefix = kPrefixes[rng.Below(std::size(kPrefixes))];
  options.max_age = rng.Between(300 * kMillisecond, 2 * kSecond);
  options.bytes_max = rng.Chance(0.2) ? 8U << 10 : 64U << 20;
  options.endpoints = world.endpoints().size();
  options.attempt_timeout = rng.Between(kSecond, 3 * kSecond);
  if (rng.Chance(0.7)) options.pages = {.first_keys = 1, .bytes = 1000};
  return options;
}

std::string ValueIn(const client::Metadata& metadata, std::string_view name) {
  for (const auto& [key, value] : metadata) {
    if (key == name) return value;
  }
  return "";
}

template <typename Request, typename Reply>
client::RaiseFloor FloorOfOp(const client::KeySpan& cached, const OpRecord& op) {
  Request request;
  Reply reply;
  if (!request.ParseFromString(op.request) || !reply.ParseFromString(op.response)) return {};
  return client::FloorWithin(cached, client::FloorsOf(request, reply));
}

}  // namespace

// CoreCall is one of the core's streams or ranges. Any Step may destroy it.
class CachingClient::CoreCall final : private CallEvents {
 public:
  CoreCall(CachingClient& owner, client::CacheCallId id, bool streams,
           const client::CallOptions& options)
      : owner_(owner), id_(id), streams_(streams) {
    const client::Metadata metadata = client::MetadataFor(options, {});
    CallOptions sent;
    sent.path = streams ? "/etcdserverpb.Watch/Watch" : "/etcdserverpb.KV/Range";
    sent.consistency = ValueIn(metadata, "coppice-consistency");
    sent.max_staleness = ValueIn(metadata, "coppice-max-staleness");
    sent.min_revision = ValueIn(metadata, "coppice-min-revision");
    sent.has_leader = !ValueIn(metadata, "hasleader").empty();
    sent.timeout = options.timeout.value_or(0);
    login_ = Authorize(owner.session_.account, sent);
    call_ = owner.world_.Open(static_cast<int>(options.endpoint.value_or(0)), sent, *this);
  }

  Call& call() { return *call_; }

 private:
  void OnHeaders(const client::Metadata& headers) override {
    history_ = ValueIn(headers, client::kHistoryMetadata);
  }
  void OnMessage(std::string_view message) override {
    if (!streams_) {
      range_.ParseFromString(std::string(message));
      return;
    }
    client::StreamReceived received{.id = id_, .history = history_};
    received.response.ParseFromString(std::string(message));
    NoteError(received.response.cancel_reason());
    if (received.response.compact_revision() != 0) owner_.coverage_.Add("caches-compacted");
    owner_.Step(std::move(received));
  }
  void OnEnd(const CallEnd& end) override {
    NoteError(MessageOf(end.status));
    if (!streams_) return owner_.Step(client::RangeEnded{id_, end.status, std::move(range_)});
    const std::string history = ValueIn(end.trailers, client::kHistoryMetadata);
    owner_.Step(client::StreamEnded{id_, end.status, history});
  }
  void NoteError(std::string_view error) {
    if (owner_.session_.account != nullptr) owner_.session_.account->OnError(login_, error);
  }

  CachingClient& owner_;
  const client::CacheCallId id_;
  const bool streams_;
  const LoginRecord* login_ = nullptr;
  std::string history_;
  etcdserverpb::RangeResponse range_;
  std::unique_ptr<Call> call_;
};

CachingClient::CachingClient(ClientWorld& world, Shared& shared)
    : world_(world),
      shared_(shared),
      rng_(shared.options.seed, kStreamCaches + static_cast<std::uint64_t>(world.index())),
      options_(DrawCacheOptions(world, rng_)),
      core_(options_, Rng(rng_.Next())),
      record_(*shared.history.caches.emplace_back(std::make_unique<CacheRecord>())),
      draw_(Rng(rng_.Next()), kFirstCacheTag + world.index()),
      reads_(world, shared, session_, draw_, 0),
      writes_(world, shared, session_, draw_, 0) {
  record_.prefix = options_.prefix;
  session_.account = shared.root;
}

CachingClient::~CachingClient() = default;

void CachingClient::Start() {
  Step(client::Timer{});
  ReadSteadily();
  WriteSteadily();
}

std::string CachingClient::Unsettled() const {
  for (const UnaryLoop* loop : {&reads_, &writes_}) {
    if (!loop->idle()) return "pending: " + Describe(*loop->running());
  }
  const client::CacheStats stats = core_.Stats(world_.LocalNow());
  if (core_.refused() && stats.error.code() == StatusCode::kResourceExhausted) return "";
  etcdserverpb::RangeRequest count;
  count.set_key(std::string(core_.keys().key));
  count.set_count_only(true);
  const client::Metadata newest = {{"coppice-min-revision", std::to_string(shared_.highest)}};
  const Micros settling = world_.TrueNow() - shared_.history.settling_at;
  if (core_.Read(world_.LocalNow(), {count, settling + options_.max_age, newest, core_.floor()})) {
    return "";
  }
  return fmt::format("the cache of client {} has no recent proof: {}", world_.index(),
                     MessageOf(stats.error));
}

// --- The core's driver.

void CachingClient::Step(client::CacheInput input) {
  client::CacheEffects effects;
  core_.Step(world_.LocalNow(), std::move(input), effects);
  for (const client::CacheEffect& effect : effects) {
    std::visit([this](const auto& one) { Do(one); }, effect);
  }
  // A timer that comes too early does no harm.
  if (core_.NextDeadline() >= timer_due_) return;
  world_.Cancel(timer_);
  timer_due_ = core_.NextDeadline();
  timer_ = world_.After(std::max<Micros>(timer_due_ - world_.LocalNow(), 1), [this] {
    timer_due_ = kNever;
    Step(client::Timer{});
  });
}

void CachingClient::Do(const client::OpenStream& open) {
  resuming_ = open.request.create_request().start_revision() != 0;
  stream_ = std::make_unique<CoreCall>(*this, open.id, /*streams=*/true, open.options);
  stream_->call().Send(open.request.SerializeAsString());
}

void CachingClient::Do(const client::SendRange& send) {
  if (std::exchange(resuming_, false)) coverage_.Add("caches-resumed");
  if (send.request.count_only()) {
    coverage_.Add("cache-proofs");
  } else if (send.request.key() != core_.keys().key) {
    coverage_.Add("cache-lists-continued");
  }
  range_ = std::make_unique<CoreCall>(*this, send.id, /*streams=*/false, send.options);
  range_->call().Send(send.request.SerializeAsString());
  range_->call().HalfClose();
}

void CachingClient::Do(const client::RequestProgress& /*request*/) {
  etcdserverpb::WatchRequest request;
  request.mutable_progress_request();
  stream_->call().Send(request.SerializeAsString());
}

void CachingClient::Do(const client::AbandonCalls& /*abandon*/) {
  stream_.reset();
  range_.reset();
}

void CachingClient::Do(const client::CacheChange& change) {
  shared_.Mix(static_cast<std::uint64_t>(change.revision));
  if (!change.reloaded) return;
  coverage_.Add(change.revision == 0 ? "caches-emptied" : "cache-lists");
}

// --- The application.

void CachingClient::ReadSteadily() {
  if (shared_.winding_down()) return;
  Read();
  world_.After(Pause(rng_, kCacheReadPause), [this] { ReadSteadily(); });
}

void CachingClient::WriteSteadily() {
  if (shared_.winding_down()) return;
  world_.After(Pause(rng_, kCacheWritePause), [this] { WriteSteadily(); });
  Drawn drawn;
  while (drawn.record.tag.empty()) drawn = draw_.Draw({session_.highest, session_.cluster_id});
  Send(writes_, std::move(drawn));
}

// Mostly a bounded or serializable range within the prefix, with any of its options.
Drawn CachingClient::DrawRead() {
  Drawn drawn;
  do {
    drawn = draw_.DrawRead({session_.highest, session_.cluster_id});
  } while ((drawn.record.kind != OpKind::kRange || ReadsCurrentKeys(drawn.record)) &&
           rng_.Chance(0.95));
  etcdserverpb::RangeRequest request;
  if (drawn.record.kind != OpKind::kRange || !request.ParseFromString(drawn.record.request)) {
    return drawn;
  }
  const client::KeySpan cached = core_.keys();
  if (!cached.Covers(client::SpanOf(request)) && rng_.Chance(0.95)) {
    request.set_key(std::string(cached.key));
    request.set_range_end(rng_.Chance(0.5) ? std::string(cached.range_end) : "");
  }
  if (rng_.Chance(0.8)) request.clear_revision();
  drawn.record.request = request.SerializeAsString();
  return drawn;
}

void CachingClient::Read() {
  Drawn drawn = DrawRead();
  if (drawn.record.kind != OpKind::kRange || !ReadFromMemory(drawn)) Send(reads_, std::move(drawn));
}

bool CachingClient::ReadFromMemory(const Drawn& drawn) {
  etcdserverpb::RangeRequest request;
  request.ParseFromString(drawn.record.request);
  client::CallOptions options{.max_staleness = drawn.record.consistency.max_staleness};
  if (!drawn.options.consistency.empty()) options.mode = drawn.record.consistency.mode;
  if (!drawn.options.min_revision.empty()) {
    options.metadata.emplace_back("coppice-min-revision", drawn.options.min_revision);
  }
  const std::optional<Micros> bound = client::CacheBoundOf(request, options);
  if (!bound || !core_.keys().Covers(client::SpanOf(request))) return false;
  const Time now = world_.LocalNow();
  const auto hit = core_.Read(now, {request, *bound, options.metadata, core_.floor()});
  if (!hit) {
    if (core_.Read(now, {request, *bound, options.metadata, /*floor=*/0})) {
      coverage_.Add("cache-misses-by-the-floor");
    } else if (core_.Read(now, {request, kNever, options.metadata, core_.floor()})) {
      coverage_.Add("cache-misses-by-the-bound");
    }
    return false;
  }
  OpRecord& read = *record_.reads.emplace_back(std::make_unique<OpRecord>(drawn.record));
  read.client = world_.index();
  read.endpoint = "its cache of \"" + options_.prefix + '"';
  read.invoke = read.end = world_.TrueNow();
  read.outcome = Outcome::kOk;
  read.response = hit->reply.SerializeAsString();
  read.revision = hit->reply.header().revision();
  read.served_by = read.served_as = "cache";
  read.staleness = hit->staleness;
  shared_.Mix(read.response);
  coverage_.Add(*bound == kNever ? "cached-reads-serializable" : "cached-reads-bounded");
  if (hit->staleness > options_.max_age) coverage_.Add("cached-reads-beyond-max-age");
  return true;
}

// The read right after a call is the likeliest to miss what that call has seen.
void CachingClient::Send(UnaryLoop& loop, Drawn drawn) {
  if (!loop.idle() || shared_.winding_down()) return;
  const auto endpoint = static_cast<int>(rng_.Below(world_.endpoints().size()));
  loop.Send(std::move(drawn), endpoint, [this](const OpRecord& op) {
    if (op.outcome != Outcome::kOk) return;
    record_.calls.push_back(&op);
    RaiseFloor(op);
    if (op.mutation || rng_.Chance(0.3)) world_.After(2, [this] { Read(); });
  });
}

void CachingClient::RaiseFloor(const OpRecord& op) {
  namespace pb = etcdserverpb;
  const client::KeySpan cached = core_.keys();
  client::RaiseFloor raise;
  if (op.kind == OpKind::kRange) {
    raise = FloorOfOp<pb::RangeRequest, pb::RangeResponse>(cached, op);
  } else if (op.kind == OpKind::kPut) {
    raise = FloorOfOp<pb::PutRequest, pb::PutResponse>(cached, op);
  } else if (op.kind == OpKind::kDelete) {
    raise = FloorOfOp<pb::DeleteRangeRequest, pb::DeleteRangeResponse>(cached, op);
  } else {
    raise = FloorOfOp<pb::TxnRequest, pb::TxnResponse>(cached, op);
  }
  if (op.mutation) coverage_.Add(raise.written ? "cache-own-writes" : "cache-writes-elsewhere");
  if (raise.revision != 0) Step(raise);
}

}  // namespace coppice::sim
