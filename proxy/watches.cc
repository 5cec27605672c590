#include "proxy/watches.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/metadata.h"
#include "common/api/methods.h"
#include "common/api/relayed.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/base/mutant.h"

namespace coppice::proxy {
namespace {

// Enough for a busy loop to answer, and for a client that reads to make room in its stream.
constexpr Micros kCatchUpPause = 20 * kMillisecond;

// RangeRequest: the first key there can be, only counted. Its answer has the revision of the read
// round, which is all that an admission needs. It is the same for every watch, so that those of a
// turn share one.
std::string RoundBytes() {
  std::string bytes;
  PutBytesField(bytes, 1, std::string_view("\0", 1));
  PutIntField(bytes, 9, 1);  // count_only
  return bytes;
}

// Answers an admission; owns what its request's views point to.
class AdmitReplier final : public api::Replier {
 public:
  using Done =
      std::function<void(const Status& status, Revision revision, const api::Served& served)>;
  explicit AdmitReplier(Done done) : done_(std::move(done)) {}
  ~AdmitReplier() override {
    if (done_) Fail(api::ToStatus(api::EtcdError::kStopped));
  }
  void Ok(std::span<const std::string_view> pieces, const api::Served& served) override {
    std::string all;
    for (const std::string_view piece : pieces) all += piece;
    api::ResponseHeader header;
    api::ReadResponseHeader(api::Method::kRange, all, header);
    std::exchange(done_, nullptr)(OkStatus(), header.revision, served);
  }
  void Fail(const Status& status) override { std::exchange(done_, nullptr)(status, 0, {}); }
  void FailNotProposed(const Status& status) override { Fail(status); }
  void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {
    Fail(MakeStatus(StatusCode::kInternal, "a count was answered in parts"));
  }
  void Keep(api::Request& request) { request.CopyTo(kept_); }

 private:
  std::string kept_;
  Done done_;
};

}  // namespace

Watches::Watches(io::Loop& loop, ProxyNode& node, Options options)
    : loop_(loop),
      node_(node),
      options_(std::move(options)),
      mux_({.rings_bytes = options_.buffer_bytes,
            .pause_min = kCatchUpPause,
            .memory = options_.events,
            .on_compacted = options_.on_compacted,
            .watch_memory = options_.watch_memory},
           *this),
      client_(kMuxWindow, options_.watch_memory),
      turns_(loop, *this) {
  if (Watches* const home = options_.home) {
    server_ =
        home->others_.emplace_back(this, std::make_unique<MuxServer>(home->mux_)).second.get();
  } else {
    node_.pool().SetWatches(this);
  }
}

Watches::~Watches() {
  node_.pool().SetWatches(nullptr);
}

void Watches::OnChange() {
  if (edge_ == nullptr && node_.pool().cluster_id() != 0) {
    cluster_id_ = node_.pool().cluster_id();
    api::WatchEdgeOptions options;
    options.cluster_id = cluster_id_;
    options.member_id = options_.member_id;
    options.listener_defaults = options_.listener_defaults;
    options.memory = options_.memory;
    options.progress_interval = options_.progress_interval;
    options.authenticator = node_.authenticator();
    options.rate_limits = options_.rate_limits;
    options.meter = options_.meter;
    options.events = options_.events;
    options.watch_memory = options_.watch_memory;
    options.history = options_.history;
    options.marks = &node_.marks();
    options.wake_source = [this] { Step(); };
    edge_ = std::make_unique<api::WatchEdge>(loop_, source(), *this, std::move(options));
    edge_->FollowTerm(node_.term_floor().term());
  }
  if (edge_ != nullptr && node_.pool().diverged()) edge_->Diverged();
}

void Watches::Resize(const mvcc::EventLimits& limits) {
  rings_bytes_max_ = limits.reserved;
  SizeRings();
  options_.events.SetLimits(limits);
  Step();
}

// The rings are only a cache, so they yield to the watches.
void Watches::SizeRings() {
  const mvcc::WatchMemory* const memory = options_.watch_memory;
  const std::size_t left = memory == nullptr ? SIZE_MAX : memory->left();
  mux_.ResizeRings(std::clamp(left, rings_bytes_max_ / 4, rings_bytes_max_));
}

void Watches::OnStart(rpc::Call& call) {
  if (edge_ != nullptr) return edge_->OnStart(call);
  // etcd's Go client gives a watch up after "no leader", and reopens it after any other
  // Unavailable.
  call.Finish(api::ToStatus(api::RequiresLeader(call.metadata()) ? api::EtcdError::kNoLeader
                                                                 : api::EtcdError::kTimeout));
}

// A call that began before the edge was there has no context, and is finished already.
void Watches::OnMessage(rpc::Call& call, std::string_view message) {
  if (call.context != nullptr) edge_->OnMessage(call, message);
}
void Watches::OnHalfClose(rpc::Call& call) {
  if (call.context != nullptr) edge_->OnHalfClose(call);
}
void Watches::OnDrained(rpc::Call& call) {
  if (call.context != nullptr) edge_->OnDrained(call);
}
SharedBytes Watches::RestOfMessage(rpc::Call& call) {
  return call.context == nullptr ? SharedBytes() : edge_->RestOfMessage(call);
}

void Watches::OnShutdown(rpc::Call& call) {
  if (call.context != nullptr) edge_->OnShutdown(call);
}
void Watches::OnDone(rpc::Call& call) {
  if (call.context != nullptr) edge_->OnDone(call);
}

void Watches::OnWatchFrame(std::uint64_t connection, const io::Frame& frame) {
  Step();
  if (mux_.OnFrame(loop_.now(), connection, frame)) return;
  COPPICE_LOG(kError, "a malformed watch frame: closing the connection");
  if (io::Connection* link = node_.pool().FindConnection(connection)) {
    link->Close(MakeStatus(StatusCode::kDataLoss, "malformed watch frame"));
  }
}

void Watches::OnConnectionLost(std::uint64_t connection) {
  mux_.OnLost(loop_.now(), connection);
  Step();
}
void Watches::OnConnectionStale(std::uint64_t connection) {
  mux_.OnStale(loop_.now(), connection);
  Step();
}
void Watches::OnConnectionFresh(std::uint64_t /*connection*/) {
  mux_.OnBackendUp(loop_.now());
  Step();
}
void Watches::OnWatchHomesMoved() {
  mux_.OnBackendUp(loop_.now());
  Step();
}

ConnectionId Watches::Choose(const mvcc::KeyRange& range, ConnectionId except, Opening opening) {
  Pool& pool = node_.pool();
  const std::optional<BackendId> avoid = pool.FindBackend(except);
  const std::uint64_t hash = HashOfWatched(range);
  const Pool::WatchHome home = pool.FindWatchHome(hash, avoid, opening == Opening::kMoved);
  if (home.backend) return ConnectionOf(home.backend);
  if (home.chosen && opening == Opening::kMoved) return kNoConnection;
  if (home.wait && opening == Opening::kFirst) return kNoConnection;
  return ConnectionOf(ChooseForWatch(pool.table(), {hash, pool.watch_place(), avoid}));
}

ConnectionId Watches::ChooseFresher(const mvcc::KeyRange& range, ConnectionId than) {
  Pool& pool = node_.pool();
  const std::optional<BackendId> stale = pool.FindBackend(than);
  if (!stale) return kNoConnection;
  return ConnectionOf(ChooseForWatch(
      pool.table(),
      {.hash = HashOfWatched(range), .place = pool.watch_place(), .fresher_than = stale}));
}

ConnectionId Watches::ConnectionOf(std::optional<BackendId> backend) const {
  const io::Connection* link = backend ? node_.pool().ConnectionOf(*backend) : nullptr;
  return link == nullptr ? kNoConnection : link->id();
}

void Watches::Send(ConnectionId connection, const io::Frame& frame) {
  if (io::Connection* link = node_.pool().FindConnection(connection)) link->Send(frame);
}

// Until a backend has answered an admission, this loop may lack the rules and the revision.
bool Watches::AdmitsAtOnce(const Consistency& consistency) {
  if (!admitted_ || consistency.min_revision > node_.marks().revision.get()) return false;
  if (consistency.session_cluster != 0 && consistency.session_cluster != cluster_id_) return false;
  if (consistency.max_staleness.has_value() &&
      (!fresh_as_of_.has_value() || loop_.Refresh() - *fresh_as_of_ > *consistency.max_staleness)) {
    return false;
  }
  LearnFromMarks();
  return true;
}

void Watches::LearnFromMarks() {
  const api::HighWaterMarks& marks = node_.marks();
  mux_.Learn(COPPICE_MUTANT(kForgetReturned) ? 0 : marks.revision.get(),
             COPPICE_MUTANT(kForgetCompaction) ? 0 : marks.compaction.get());
}

// The backend has sent its rules before the answer. It also knows of a compaction up to 100 ms
// before its next watermark tells.
void Watches::OnAdmission(const api::Served& served) {
  admitted_ = true;
  if (served.staleness >= 0) {
    const Time fresh_as_of = served.at - served.staleness;
    fresh_as_of_ = std::max(fresh_as_of_.value_or(fresh_as_of), fresh_as_of);
  }
  node_.marks().compaction.Raise(served.compact_revision);
  LearnFromMarks();
}

void Watches::Admit(const mvcc::KeyRange& /*range*/, const Consistency& consistency, Done done) {
  auto answer = [this, done = std::move(done)](const Status& status, Revision revision,
                                               const api::Served& served) {
    if (status.ok()) OnAdmission(served);
    done(status, revision);
  };
  auto replier = std::make_unique<AdmitReplier>(std::move(answer));
  const std::string round = RoundBytes();
  api::Request request;
  request.method = api::Method::kRange;
  request.bytes = round;
  request.principal = api::kClusterPrincipal;
  request.consistency = consistency;
  request.deadline = loop_.now() + api::kDefaultTimeout;
  replier->Keep(request);
  node_.Serve(request, std::move(replier));
}

void Watches::Step() {
  turns_.Now();
}

// A proxy that is cut off answers with what it has.
bool Watches::HastenProgress() {
  hasten_ = true;
  return node_.ready();
}

void Watches::PostRequests() {
  std::vector<MuxRequest> requests = client_.TakeRequests();
  if (requests.empty() && !hasten_) return;
  Watches& home = *options_.home;
  home.loop_.Post([&home, server = server_, requests = std::move(requests),
                   hasten = std::exchange(hasten_, false)] {
    home.LearnFromMarks();
    server->OnRequests(requests);
    home.hasten_ = home.hasten_ || hasten;
    home.Step();
  });
}

// A loop's rules must be at least as new as its events, so they travel together.
void Watches::PostReplies() {
  for (const auto& [other, server] : others_) {
    std::vector<MuxReply> replies = server->Poll();
    if (replies.empty()) continue;
    other->loop_.Post([&to = *other, replies = std::move(replies), revision = mux_.revision(),
                       rules = node_.check().shared_rules()]() mutable {
      to.node_.check().AdoptRules(rules);
      to.client_.OnReplies(std::move(replies), revision);
      to.Step();
    });
  }
}

void Watches::OnTurn(Time now) {
  if (options_.home != nullptr) {
    client_.Poll();
    if (edge_ != nullptr) edge_->Poll(now);
    return PostRequests();
  }
  if (std::exchange(hasten_, false)) mux_.HastenWatermarks();
  SizeRings();
  mux_.Poll(now);
  if (edge_ != nullptr) edge_->Poll(now);
  mux_.Poll(now);
  if (edge_ != nullptr) edge_->Poll(now);
  PostReplies();
  turns_.At(mux_.NextDeadline());
}

}  // namespace coppice::proxy
