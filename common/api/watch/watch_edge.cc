#include "common/api/watch/watch_edge.h"

#include <algorithm>
#include <array>
#include <list>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/identity.h"
#include "common/api/leader_monitor.h"
#include "common/api/load/meter.h"
#include "common/api/load/stream_limit.h"
#include "common/api/metadata.h"
#include "common/api/own_writes.h"
#include "common/base/log.h"

namespace coppice::api {
namespace {

constexpr Micros kTickInterval = 100 * kMillisecond;
constexpr std::size_t kClosedAtOnce = 2000;     // watchers: about 1 ms
constexpr std::size_t kAdmittedAtOnce = 1000;   // of one stream; the rest wait for the admitter
constexpr std::size_t kRecheckedAtOnce = 4000;  // streams and watchers, in one tick
// What a stream's requests hold is counted in steps, and so much is always let in.
constexpr std::size_t kHeldStep = 64U << 10;
// A stream may have a watcher for so many bytes of the budget, so one leak leaves memory to others.
constexpr std::size_t kBudgetPerWatcher = 2048;
// What a stream takes besides its own object and its call's charge: mostly its queues.
constexpr std::size_t kStreamQueuesBytes = 1024;
constexpr Micros kMotionlessMax = 30 * kSecond;  // then its age protects no stalled stream
constexpr Micros kRulesAgeMax = kSecond;
// Admissions share a read only if their bounds are equal.
constexpr Micros kRulesAgeStep = 100 * kMillisecond;

std::array<std::pair<std::string_view, std::string_view>, 1> HistoryMetadata(
    std::string_view name) {
  return {{{"coppice-history", name}}};
}

// Whether the client itself asks for freshness. A listener's default does not count.
bool AsksForFreshness(const rpc::Metadata& metadata, const Consistency& resolved) {
  return resolved.mode != ReadMode::kSerializable &&
         (!metadata.values[kConsistencyKey].empty() || !metadata.values[kMaxStalenessKey].empty());
}

}  // namespace

// One call. Kept by the edge until OnDone; admissions that come later find it gone.
class WatchEdge::Stream final : public WatchOut,
                                public WatchRights,
                                public std::enable_shared_from_this<Stream> {
 public:
  Stream(WatchEdge& edge, rpc::Call& call, std::uint64_t number, Consistency consistency)
      : number(number),
        asks_for_freshness(AsksForFreshness(call.metadata(), consistency)),
        has_token(!PrincipalOf(call).token.empty()),
        listener(DefaultAt(edge.options_.listener_defaults, call.listener())),
        consistency_(std::move(consistency)),
        edge_(edge),
        call_(call),
        identity_(edge.options_.authenticator, call),
        session_({.response_bytes_max = edge.options_.response_bytes_max,
                  .unsent_bytes_max = rpc::Call::kHighWater,
                  .progress_interval = edge.options_.progress_interval,
                  .min_revision = consistency_.min_revision,
                  .seed = number,
                  .rights = edge.options_.authenticator == nullptr ? nullptr : this,
                  .shared_bytes_min = edge.options_.events.limits().shared,
                  .watchers_sum = &edge.watchers_,
                  .key_namespace = listener.key_namespace,
                  .stripped = &edge.stripped_,
                  .memory = edge.options_.watch_memory},
                 edge.source_, edge.header_, *this, edge.loop_.now()) {
    if (edge.options_.memory != nullptr) held_ = Held(*edge.options_.memory);
  }

  void Write(std::span<const std::string_view> pieces) override {
    for (const std::string_view piece : pieces) written_ += piece.size();
    if (BeginResponse()) call_.Write(pieces);
  }
  void BeginParts(std::size_t total) override {
    if (BeginResponse()) call_.BeginParts(total);
  }
  void AppendPart(std::string_view part) override {
    written_ += part.size();
    if (!finished_) call_.AppendPart(part);
  }
  void AppendShared(const SharedBytes& part) override {
    written_ += part.size();
    if (!finished_) call_.AppendShared(part);
  }
  bool ProbeRevision() override {
    if (!edge_.admitter_.HastenProgress()) return false;
    wants_probe = true;
    return true;
  }
  // Returns for how long the client has been taking one send buffer's worth of its backlog.
  Micros MeasureStall(Time now) {
    const std::uint64_t unsent = std::min<std::uint64_t>(unsent_bytes(), written_);
    const std::uint64_t sent = written_ - unsent;
    if (std::exchange(sent_, sent) != sent) moved_at_ = now;
    if (sent >= due_) {
      due_ = unsent == 0 ? 0 : sent + std::min<std::uint64_t>(unsent, rpc::Call::kHighWater);
      due_since_ = now;
    }
    // A paused stream can hold events too, at a proxy.
    return now - (session_.paused() ? std::min(due_since_, paused_at_) : due_since_);
  }
  Time moved_at() const { return moved_at_; }
  rpc::Call& call() { return call_; }
  std::size_t unsent_bytes() const override { return finished_ ? 0 : call_.unsent_bytes(); }
  void WantPoll() override {
    if (finished_ || std::exchange(queued, true)) return;
    edge_.to_poll_.push_back(weak_from_this());
  }
  void WantDrained() override {
    if (std::exchange(wants_drained_, true)) return;
    edge_.loop_.RunAt(edge_.loop_.now(), [this, weak = weak_from_this()] {
      if (weak.expired() || finished_) return;
      wants_drained_ = false;
      edge_.OnDrained(call_);
    });
  }

  void Count(const mvcc::KeyRange& range, const mvcc::EncodedEvents& events) override {
    if (!finished_) RaiseOwnRevision(call_, events.revision);
    load::Cost cost{};
    cost[load::kBytes] = static_cast<double>(events.bytes.size());
    cost[load::kEvents] = static_cast<double>(events.size());
    if (const Time now = edge_.loop_.now();
        !finished_ && events_limit_.Spend(now, 0, events.bytes.size())) {
      cost[load::kLimited] = 1;
      paused_at_ = now;
      session_.Pause();
      WantPoll();
    }
    Charge(range, cost);
  }
  // Charges the first of `unadmitted` once, and returns whether its delay is over.
  bool MayCreate(Time now) {
    if (unadmitted.front().repeated) return true;
    if (!charged_) {
      load::Cost cost{};
      cost[load::kRequests] = 1;
      cost[load::kLimited] = creations_limit_.Spend(now, 1, 0) ? 1 : 0;
      Charge(unadmitted.front().range, cost);
    }
    charged_ = creations_limit_.Pauses(now);
    return !charged_;
  }
  // Only from the edge's timer, which steps the source afterwards.
  void CheckPause(Time now) {
    if (finished_ || !session_.paused()) return;
    checked_at_ = now;
    if (!events_limit_.Pauses(now)) session_.Unpause();
    if (unsent_bytes() < rpc::Call::kHighWater) session_.OnDrained(now);
  }
  Time NextDeadline(Time now) const {
    return std::min({session_.NextDeadline(), charged_ ? creations_limit_.NextCheck(now) : kNever,
                     session_.paused() ? events_limit_.NextCheck(checked_at_) : kNever});
  }

  std::uint64_t version() const override { return edge_.options_.authenticator->policy_version(); }
  mvcc::Error Check(const mvcc::KeyRange& range) override {
    return identity_.access().CheckRange(auth::Right::kRead, range);
  }
  Status Refuse(mvcc::Error error) override { return identity_.Refuse(error, "Watch"); }

  // Before the client asks for more: its requests may take an eighth of the memory that is left.
  void FindRoom() {
    const Budget* const budget = edge_.options_.memory;
    if (budget == nullptr) return;
    session_.SetRoom(held_.bytes() + std::max(kHeldStep, budget->left() / 8),
                     budget->limit() / kBudgetPerWatcher);
  }
  void CountHeld() {
    const std::size_t held = session_.held_bytes() / kHeldStep * kHeldStep;
    if (held != held_.bytes()) (void)held_.Resize(held);
  }
  void ApplyBackPressure() { call_.SetReading(!session_.backlogged()); }
  // Returns the revision at which an admitted watch may open, given that of its read.
  Revision EarliestStart(const WatchSession::Admission& admission, Revision read) {
    const OwnRevisions* const own = OwnRevisionsOf(call_);
    if (!listener.local_watches || admission.has_start || own == nullptr) return read;
    return std::max({read, own->written.revision, own->read.revision});
  }
  Identity& identity() { return identity_; }
  WatchSession& session() { return session_; }
  const Consistency& consistency() const { return consistency_; }
  bool finished() const { return finished_; }
  void Finish(const Status& status) {
    if (std::exchange(finished_, true)) return;
    const std::string history = named_ ? edge_.options_.history() : std::string();
    if (history.empty()) return call_.Finish(status);
    call_.Finish(status, HistoryMetadata(history));
  }
  // The call is over: nothing may touch it.
  void Abandon() { finished_ = true; }

  const std::uint64_t number;
  const bool asks_for_freshness;
  const bool has_token;
  const ListenerDefault& listener;
  std::list<WatchSession::Admission> unadmitted;  // the first may wait for a rate limit
  bool confirmed = false;                         // a linearizable admission has succeeded
  bool screening = false;
  bool wants_probe = false;
  bool probing = false;
  bool queued = false;     // in to_poll_
  bool driving = false;    // its effects are being taken
  Time deadline = kNever;  // in deadlines_

 private:
  // Returns whether the call takes another response.
  bool BeginResponse() {
    if (finished_) return false;
    if (!responded_) SendHeaders();
    return true;
  }
  [[gnu::noinline]] void SendHeaders() {
    responded_ = true;
    if (!confirmed || !edge_.options_.history) return;
    const std::string history = edge_.options_.history();
    named_ = !history.empty();
    if (named_) call_.SendHeaders(HistoryMetadata(history));
  }
  void Charge(const mvcc::KeyRange& range, const load::Cost& cost) {
    Meter* const meter = edge_.options_.meter;
    if (meter != nullptr && !finished_) meter->CountWatch(identity_, range.begin, cost);
  }

  const Consistency consistency_;
  WatchEdge& edge_;
  rpc::Call& call_;
  Identity identity_;
  StreamLimit creations_limit_{edge_.limits_, identity_};
  StreamLimit events_limit_{edge_.limits_, identity_};
  Time paused_at_ = 0;
  Time checked_at_ = 0;   // by CheckPause
  bool charged_ = false;  // the first of `unadmitted`
  bool finished_ = false;
  bool responded_ = false;
  bool named_ = false;  // the headers had the history's name
  bool wants_drained_ = false;
  std::uint64_t written_ = 0;  // bytes
  std::uint64_t sent_ = 0;     // of those, at the last MeasureStall
  std::uint64_t due_ = 0;      // what sent_ has to reach
  Time due_since_ = 0;
  Time moved_at_ = 0;
  WatchSession session_;
  Held held_;
  mvcc::WatchMemory::Charge charge_{edge_.options_.watch_memory,
                                    sizeof(Stream) + kStreamQueuesBytes};
};

bool WatchEdge::ByNumber::operator()(const std::shared_ptr<Stream>& a,
                                     const std::shared_ptr<Stream>& b) const {
  return a->number < b->number;
}

WatchEdge::WatchEdge(io::Loop& loop, mvcc::WatchSource& source, WatchAdmitter& admitter,
                     WatchEdgeOptions options)
    : loop_(loop),
      source_(source),
      admitter_(admitter),
      options_(std::move(options)),
      header_(options_.cluster_id, options_.member_id, options_.marks) {}

WatchEdge::~WatchEdge() {
  if (armed_) loop_.Cancel(timer_);
  if (closing_timer_ != 0) loop_.Cancel(closing_timer_);
}

Status WatchEdge::Resolve(const rpc::Call& call, Consistency& out) const {
  const ListenerDefault& listener = DefaultAt(options_.listener_defaults, call.listener());
  // A stream gets its consistency before it names any keys, so a default with prefixes does not
  // apply.
  Consistency by_listener;
  if (listener.prefixes.empty()) by_listener = static_cast<const Consistency&>(listener);
  COPPICE_RETURN_IF_ERROR(
      ResolveConsistency(call.metadata(), /*serializable=*/false, by_listener, out));
  out.mode = WithoutLease(out.mode);
  out.require_leader = false;  // LeaderMonitor enforces it
  return OkStatus();
}

void WatchEdge::OnStart(rpc::Call& call) {
  call.context = nullptr;
  Consistency consistency;
  const Status status = diverged_ ? ToStatus(mvcc::Error::kDiverged) : Resolve(call, consistency);
  if (!status.ok()) {
    call.Finish(status);
    return;
  }
  if (options_.watch_memory != nullptr &&
      !options_.watch_memory->Admits(0, mvcc::WatchMemory::Claim::kFew)) {
    // Clients then try another endpoint, or this one later.
    call.Finish(MakeStatus(StatusCode::kUnavailable, mvcc::kNoWatchMemory));
    return;
  }
  auto stream = std::make_shared<Stream>(*this, call, ++next_stream_, std::move(consistency));
  call.context = stream.get();
  streams_.insert(std::move(stream));
  ArmTimer();
}

void WatchEdge::OnMessage(rpc::Call& call, std::string_view message) {
  if (options_.refresh_source) options_.refresh_source();
  auto* const stream = static_cast<Stream*>(call.context);
  if (stream == nullptr || stream->finished()) return;
  stream->FindRoom();
  stream->session().OnMessage(loop_.now(), message);
  Probe(*stream);
  Drive(*stream);
  WakeSource();
}

// The marks cover what was read through this process, and the probe what was read elsewhere.
void WatchEdge::Probe(Stream& stream) {
  if (stream.probing || !std::exchange(stream.wants_probe, false)) return;
  stream.probing = true;
  Consistency any;
  any.mode = ReadMode::kSerializable;
  const Revision returned = header_.marks().revision.get();
  admitter_.Admit(
      {}, any, [this, weak = stream.weak_from_this(), returned](const Status&, Revision revision) {
        const std::shared_ptr<Stream> found = weak.lock();
        if (found == nullptr || found->finished()) return;
        found->probing = false;
        found->session().OnProgressRequest(std::max(returned, revision));
        Probe(*found);
        WakeSource();
      });
}

// Producers wait for the memory that these streams hold. Their clients resume after Unavailable.
// Only the newer half is ended at a time, so that the oldest finishes even on a narrow link.
void WatchEdge::EndStalled(Time now) {
  if (now < stalls_at_ || !options_.events.is_short()) return;
  stalls_at_ = now + kSecond;
  std::vector<Stream*> slow;
  std::vector<Stream*> ending;
  for (const std::shared_ptr<Stream>& stream : streams_) {
    if (!stream->finished() && stream->MeasureStall(now) < mvcc::kEventHoldMax) continue;
    const bool dead = stream->finished() || now - stream->moved_at() >= kMotionlessMax;
    (dead ? ending : slow).push_back(stream.get());
  }
  const bool last_moves = slow.size() == 1 && now - slow[0]->moved_at() < mvcc::kEventHoldMax;
  for (std::size_t i = slow.size() / 2; i < slow.size() && !last_moves; ++i)
    ending.push_back(slow[i]);
  if (ending.empty()) return;
  COPPICE_LOG(kWarn, "memory for events is short: ending {} stalled watch streams", ending.size());
  for (Stream* stream : ending) {
    stream->Finish(
        MakeStatus(StatusCode::kUnavailable,
                   "the watch stream is read too slowly while memory is short: resume it"));
    stream->call().DropBacklog();
    OnDone(stream->call());  // the call itself lasts until the client reads its status
  }
}

void WatchEdge::OnDrained(rpc::Call& call) {
  auto* const stream = static_cast<Stream*>(call.context);
  if (stream == nullptr || stream->finished()) return;
  stream->session().OnDrained(loop_.now());
  Drive(*stream);
  WakeSource();
}

SharedBytes WatchEdge::RestOfMessage(rpc::Call& call) {
  auto* const stream = static_cast<Stream*>(call.context);
  return stream == nullptr ? SharedBytes() : stream->session().RestOfMessage();
}

void WatchEdge::OnShutdown(rpc::Call& call) {
  auto* const stream = static_cast<Stream*>(call.context);
  if (stream == nullptr) return;
  // etcd's clients resume after Unavailable, and after nothing else.
  stream->Finish(replaced_ ? MakeStatus(StatusCode::kFailedPrecondition,
                                        "the watched cluster was replaced by another cluster: read "
                                        "again, and watch from there")
                           : ToStatus(EtcdError::kStopped));
}

void WatchEdge::Diverged() {
  if (std::exchange(diverged_, true)) return;
  const std::vector<std::shared_ptr<Stream>> open(streams_.begin(), streams_.end());
  for (const auto& stream : open) stream->Finish(ToStatus(mvcc::Error::kDiverged));
}

void WatchEdge::OnDone(rpc::Call& call) {
  auto* const stream = static_cast<Stream*>(std::exchange(call.context, nullptr));
  if (stream == nullptr) return;
  stream->Abandon();
  deadlines_.erase({stream->deadline, stream->number});
  std::shared_ptr<Stream> last = stream->shared_from_this();
  streams_.erase(last);
  if (!last->session().Close(kClosedAtOnce)) closing_.push_back(std::move(last));
  CloseSome();
  WakeSource();
}

void WatchEdge::CloseSome() {
  if (closing_timer_ != 0 || closing_.empty()) return;
  closing_timer_ = loop_.RunAt(loop_.now(), [this] {
    closing_timer_ = 0;
    if (closing_.front()->session().Close(kClosedAtOnce)) closing_.pop_front();
    WakeSource();
    CloseSome();
  });
}

// Takes a session's effects until there are none: an admission may be answered from within, which
// asks for the next ones.
void WatchEdge::Drive(Stream& stream) {
  if (std::exchange(stream.driving, true)) return;
  const std::shared_ptr<Stream> keep = stream.shared_from_this();
  std::size_t count = 0;
  while (PassesLimits(stream)) {
    WatchSession::Admission admission = std::move(stream.unadmitted.front());
    stream.unadmitted.pop_front();
    if (++count <= kAdmittedAtOnce && AdmitAtOnce(stream, admission)) continue;
    const Consistency consistency = Relaxed(stream, admission).value_or(stream.consistency());
    Admit(stream, std::move(admission), consistency);
    if (stream.finished()) return;
  }
  if (stream.finished()) return;
  stream.driving = false;
  stream.CountHeld();
  stream.ApplyBackPressure();
  if (stream.session().finish().has_value()) stream.Finish(*stream.session().finish());
  Schedule(stream);
}

// Returns whether the stream has a new watch that the rate limits let through now. They refuse
// none, because it may be a resumed one, which its client would give up.
bool WatchEdge::PassesLimits(Stream& stream) {
  std::ranges::move(stream.session().TakeAdmissions(), std::back_inserter(stream.unadmitted));
  if (stream.unadmitted.empty()) return false;
  if (stream.identity().screened() || !limits_.Refresh()) return stream.MayCreate(loop_.now());
  if (std::exchange(stream.screening, true)) return false;
  // The stream owns the identity, and so outlives the callback.
  stream.identity().AfterScreening([this, &stream](const Status& status) {
    status.ok() ? stream.WantPoll() : stream.Finish(status);
    WakeSource();
  });
  return false;
}

// Returns how long ago the last round may have begun for the rules to admit a watch; kNever if they
// do not matter. Rules that say that authentication is off may just be old: a token suggests that,
// and so does an AuthEnable that this process has relayed.
Micros WatchEdge::RulesAgeMax(const Stream& stream) {
  if (options_.authenticator == nullptr) return kNever;
  const auto age = [this](Time at) {
    return at == 0 ? kNever : std::max<Micros>(loop_.now() - at, 0) / kRulesAgeStep * kRulesAgeStep;
  };
  const HighWaterMarks& marks = header_.marks();
  if (!stream.has_token && !auth::IsEnabled(options_.authenticator->rules())) {
    return age(marks.auth_enabled_at.get());
  }
  return std::min(kRulesAgeMax, age(marks.rules_changed_at.get()));
}

// Returns what the admission needs instead of its stream's consistency, if less will do.
std::optional<Consistency> WatchEdge::Relaxed(const Stream& stream,
                                              const WatchSession::Admission& admission) {
  const bool opens_here = admission.has_start || stream.listener.local_watches;
  if (!opens_here || stream.asks_for_freshness) return std::nullopt;
  Consistency relaxed = stream.consistency();
  const Micros age_max = RulesAgeMax(stream);
  if (age_max == kNever) {
    relaxed.mode = ReadMode::kSerializable;
    relaxed.max_staleness.reset();
    return relaxed;
  }
  if (relaxed.mode != ReadMode::kLinearizable) return std::nullopt;
  relaxed.mode = ReadMode::kBounded;
  relaxed.max_staleness = age_max;
  return relaxed;
}

bool WatchEdge::AdmitAtOnce(Stream& stream, const WatchSession::Admission& admission) {
  const std::optional<Consistency> relaxed = Relaxed(stream, admission);
  if (!relaxed.has_value() || !stream.identity().screened() || !admitter_.AdmitsAtOnce(*relaxed) ||
      stream.Check(admission.range) != mvcc::Error::kNone) {
    return false;
  }
  stream.session().OnAdmitted(loop_.now(), admission.ticket, OkStatus(),
                              stream.EarliestStart(admission, 0));
  return true;
}

void WatchEdge::OnAdmitted(Stream& stream, const WatchSession::Admission& admission, ReadMode mode,
                           const Status& status, Revision revision) {
  const mvcc::Error refusal = stream.Check(admission.range);
  if (status.ok() && refusal != mvcc::Error::kNone && mode != ReadMode::kLinearizable) {
    return Admit(stream, admission, Consistency());  // stale rules may lack the token or the grant
  }
  if (status.ok() && mode == ReadMode::kSerializable) {
    // The answer may have brought the news that authentication is on.
    const Consistency needed = Relaxed(stream, admission).value_or(stream.consistency());
    if (needed.mode != mode) return Admit(stream, admission, needed);
  }
  if (status.ok() && mode == ReadMode::kLinearizable) stream.confirmed = true;
  stream.session().OnAdmitted(loop_.now(), admission.ticket, StreamStatusOf(status),
                              stream.EarliestStart(admission, revision));
  Drive(stream);
  WakeSource();
}

void WatchEdge::Admit(Stream& stream, WatchSession::Admission admission,
                      const Consistency& consistency) {
  const mvcc::KeyRange range = admission.range;
  const ReadMode mode = consistency.mode;
  auto done = [this, weak = stream.weak_from_this(), admission = std::move(admission), mode](
                  const Status& status, Revision revision) {
    const std::shared_ptr<Stream> found = weak.lock();
    if (found == nullptr || found->finished()) return;
    OnAdmitted(*found, admission, mode, status, revision);
  };
  if (stream.identity().screened()) return admitter_.Admit(range, consistency, std::move(done));
  stream.identity().AfterScreening([this, range, consistency, done](const Status& status) {
    if (!status.ok()) return done(status, 0);
    admitter_.Admit(range, consistency, done);
  });
}

void WatchEdge::RecheckSome() {
  if (options_.authenticator == nullptr) return;
  const std::uint64_t version = options_.authenticator->policy_version();
  if (to_recheck_.empty() && std::exchange(rules_version_, version) != version) {
    to_recheck_.assign(streams_.begin(), streams_.end());
  }
  for (std::size_t work = 0; work < kRecheckedAtOnce && !to_recheck_.empty(); ++work) {
    const std::shared_ptr<Stream> stream = to_recheck_.back().lock();
    to_recheck_.pop_back();
    if (stream == nullptr) continue;
    work += stream->session().watchers();
    stream->WantPoll();
  }
}

void WatchEdge::Schedule(Stream& stream) {
  const Time deadline = stream.NextDeadline(loop_.now());
  if (deadline == stream.deadline) return;
  deadlines_.erase({stream.deadline, stream.number});
  stream.deadline = deadline;
  if (deadline != kNever) deadlines_[{deadline, stream.number}] = &stream;
}

void WatchEdge::WakeSource() {
  if (options_.wake_source) options_.wake_source();
}

void WatchEdge::Poll(Time now) {
  for (const std::weak_ptr<Stream>& queued : std::exchange(to_poll_, {})) {
    const std::shared_ptr<Stream> stream = queued.lock();
    if (stream == nullptr || stream->finished()) continue;
    stream->queued = false;
    stream->session().Poll(now);
    Drive(*stream);
  }
  stripped_.Clear();
}

void WatchEdge::Tick() {
  armed_ = false;
  if (options_.refresh_source) options_.refresh_source();
  const Time now = loop_.now();
  for (const auto& [at, stream] : deadlines_) {
    if (at.first > now) break;
    stream->CheckPause(now);
    stream->WantPoll();
  }
  RecheckSome();
  EndStalled(now);
  Poll(now);
  WakeSource();
  ArmTimer();
}

void WatchEdge::ArmTimer() {
  if (armed_ || streams_.empty()) return;
  armed_ = true;
  timer_ = loop_.RunAt(loop_.now() + kTickInterval, [this] { Tick(); });
}

}  // namespace coppice::api
