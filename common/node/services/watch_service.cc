#include "common/node/services/watch_service.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "common/api/methods.h"
#include "common/base/check.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/node/event_feed.h"
#include "common/replica/watch/watch_history.h"

namespace coppice::node {
namespace {

constexpr Micros kHubTick = 1 * kSecond;
constexpr Micros kHubPause = 2 * kMillisecond;
constexpr std::size_t kHubStepBytes = 1U << 20;  // of events encoded in a turn: about 2 ms
constexpr std::size_t kClosedAtOnce = 2000;      // subscriptions: about 1 ms

api::WatchEdgeOptions EdgeOptions(const WatchService::Options& options, StateAccess& state,
                                  std::function<void()> wake, std::function<void()> refresh) {
  api::WatchEdgeOptions out = options.edge;
  out.response_bytes_max = options.tuning.watch_response_bytes;
  out.authenticator = &state.authenticator();
  out.marks = &state.marks();
  out.wake_source = std::move(wake);
  out.refresh_source = std::move(refresh);
  return out;
}

// Turns the answer of a read that only asks for a round into an admission.
class AdmissionReplier final : public api::Replier {
 public:
  explicit AdmissionReplier(api::WatchAdmitter::Done done) : done_(std::move(done)) {}
  void Ok(std::span<const std::string_view> /*pieces*/, const api::Served& /*served*/) override {}
  void Fail(const Status& status) override { done_(status, 0); }
  void FailNotProposed(const Status& status) override { done_(status, 0); }
  void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {}

 private:
  api::WatchAdmitter::Done done_;
};

}  // namespace

// A proxy's connection: where its frames go, and the state of its subscriptions.
struct WatchService::Peer final : replica::FrameOut {
  Peer(io::Connection& connection, replica::WatchHub& hub, links::RulesSender* rules, Time now)
      : connection(connection), rules(rules), watches({}, hub, *this, now) {}

  void Send(const io::Frame& frame, std::span<const std::string_view> pieces) override {
    if (rules != nullptr && !COPPICE_MUTANT(kRulesAfterEvents)) rules->Update(connection);
    std::size_t size = 0;
    for (const std::string_view piece : pieces) size += piece.size();
    std::string& out = connection.BeginFrame(frame, size);
    for (const std::string_view piece : pieces) out.append(piece);
  }
  std::size_t unsent_bytes() const override { return connection.unsent_bytes(); }

  io::Connection& connection;
  links::RulesSender* const rules;
  replica::WatchConnection watches;
};

WatchService::WatchService(io::Loop& loop, Options options, mvcc::Store& store, CorePort& core,
                           StateAccess& state)
    : loop_(loop),
      index_(options.index),
      rules_(options.rules),
      store_(store),
      core_(core),
      state_(state),
      feed_(options.feed),
      hub_({.step_bytes = kHubStepBytes,
            .proof_work = options.tuning.watch_proof_work,
            .memory = options.edge.events,
            .watch_memory = options.edge.watch_memory,
            .on_range = std::bind_front(&WatchService::OnRange, this),
            .last_change = std::bind_front(&mvcc::Store::LastChange, &store),
            .on_compacted = options.on_compacted},
           store.View(options.index).revision, store.View(options.index).compact_revision),
      edge_(loop, hub_, *this,
            EdgeOptions(
                options, state, [this] { turns_.Now(); }, [this] { Refresh(); })),
      published_(hub_.revision()),
      turns_(loop, *this),
      reader_(options.host == nullptr
                  ? nullptr
                  : options.host->MakeWorker(loop, "history", process::Host::Urgency::kOneWaits)) {
  store.Quiesce(index_, true);
}

WatchService::~WatchService() = default;

void WatchService::OnEvents(Revision revision, const std::vector<mvcc::EventBatchPtr>& events) {
  TakeEvents();
  published_ = std::max(published_, revision);
  for (const mvcc::EventBatchPtr& batch : events) hub_.OnBatch(batch, batch != events.back());
  if (hub_.watchers() > 0 || !peers_.empty() || oversized_ != hub_.oversized()) turns_.Now();
}

void WatchService::SetFacts(const FactsPtr& facts) {
  edge_.SetTerm(facts->term.value());
  if (facts->attach_mode == mvcc::AttachMode::kDiverged) edge_.Diverged();
  if (!peers_.empty()) turns_.Now();  // their subscriptions may be waiting for the rules
}

void WatchService::Admit(const mvcc::KeyRange& /*range*/, const Consistency& consistency,
                         Done done) {
  api::Request round;
  round.principal = api::kClusterPrincipal;
  round.consistency = consistency;
  round.deadline = loop_.now() + api::kDefaultTimeout;
  Question answer = [this, done](const mvcc::ReadView& view, std::unique_ptr<api::Replier>,
                                 const api::Served&) {
    // The watch knows of the view's compaction, and of a later one that the leader has confirmed
    // to a client of this process.
    Refresh();
    hub_.OnView(published_, std::max(view.compact_revision, state_.marks().compaction.get()));
    done(OkStatus(), view.revision);
  };
  state_.Read(round, std::move(answer), std::make_unique<AdmissionReplier>(std::move(done)));
}

void WatchService::OnRange(const mvcc::KeyRange& range, bool added) {
  if (feed_ == nullptr) return;
  feed_->CountRange(index_, range, added);
  if (added) turns_.Now();
}

void WatchService::TakeEvents() {
  if (feed_ == nullptr) return;
  const EventFeed::Batches events = feed_->Take(index_);
  if (events.empty()) return;
  published_ = std::max(published_, events.back()->revision);
  for (const mvcc::EventBatchPtr& batch : events) hub_.OnBatch(batch, batch != events.back());
}

// The core tells a loop only of the views that concern it (ViewAudience).
void WatchService::FollowView() {
  const mvcc::ReadView& view = store_.View(index_);
  TakeEvents();
  // The view's batches may still be on their way, and watchers would be sent to read the history.
  if (!wants_events_) published_ = std::max(published_, view.revision);
  hub_.OnView(published_, view.compact_revision);
}

// Before a request. Events that this delivers need a turn to follow.
void WatchService::Refresh() {
  FollowView();
  turns_.Now();
}

bool WatchService::AwaitsRevision() const {
  return hub_.AwaitsRevision() || std::any_of(peers_.begin(), peers_.end(), [](const auto& peer) {
           return peer.second->watches.AwaitsRevision();
         });
}

void WatchService::OnTurn(Time now) {
  FollowView();
  if (hub_.Continue()) loop_.Post([this] { turns_.Now(); });
  CloseSome();
  const mvcc::ReadView& view = store_.View(index_);
  hub_.OnView(published_, view.compact_revision);
  if (now - ticked_at_ >= kHubTick) {
    ticked_at_ = now;
    hub_.Tick();
  }
  ReadHistory();
  edge_.Poll(now);
  ReadHistory();
  if (!state_.facts()->condition.withholds_data()) {
    for (auto& [id, peer] : peers_) peer->watches.OnTurn(now, view.rules->revision);
  }
  ReadHistory();
  // etcd's Go client hides the reason of a cancellation.
  if (std::exchange(oversized_, hub_.oversized()) != hub_.oversized()) {
    COPPICE_LOG(kWarn,
                "canceled watches: the events of revision {} exceed {}; raise --memory-budget, or "
                "change fewer keys at once",
                oversized_, FormatMiB(hub_.memory().limits().revision));
  }
  if (hub_.proving()) loop_.Post([this] { turns_.Now(); });
  const bool wants = hub_.watchers() > 0;
  if (wants != wants_events_) core_.WantEvents(index_, wants_events_ = wants);
  if (feed_ != nullptr && AwaitsRevision() && !feed_->AwaitNext(index_)) {
    loop_.Post([this] { turns_.Now(); });
  }
  turns_.At(NextTurn());
}

// One step, and the next in the next turn: a long history holds nobody else up on this loop.
void WatchService::ReadHistory() {
  const auto need = hub_.PollHistory();
  if (!need.has_value()) return;
  replica::History history;
  if (!replica::ReadRing(store_, *need, history)) return ReadBeside(*need);
  hub_.OnHistory(history);
  loop_.Post([this] { turns_.Now(); });
}

// The disk is read.
void WatchService::ReadBeside(const replica::NeedHistory& need) {
  COPPICE_CHECK(reader_ != nullptr, "old history needs a thread");
  const auto history = std::make_shared<replica::History>();
  reader_->Run([&store = store_, need, history] { *history = replica::ReadHistory(store, need); },
               [this, history] {
                 hub_.OnHistory(*history);
                 turns_.Now();
               });
}

Time WatchService::NextTurn() const {
  Time next = hub_.watchers() > 0 ? ticked_at_ + kHubTick : kNever;
  if (hub_.paused()) next = loop_.now() + kHubPause;
  if (state_.facts()->condition.withholds_data()) return next;
  for (const auto& [id, peer] : peers_) next = std::min(next, peer->watches.NextDeadline());
  return next;
}

void WatchService::OnWatchFrame(io::Connection& connection, const io::Frame& frame) {
  auto it = peers_.find(connection.id());
  if (it == peers_.end()) {
    if (frame.type != io::FrameType::kWatchCreate) return;  // late credit for a forwarded answer
    auto peer = std::make_unique<Peer>(connection, hub_, rules_, loop_.now());
    it = peers_.emplace(connection.id(), std::move(peer)).first;
  }
  Refresh();
  if (!it->second->watches.OnFrame(loop_.now(), frame)) {
    COPPICE_LOG(kError, "a malformed watch frame of type {}: closing the connection",
                static_cast<int>(frame.type));
    return connection.Close(MakeStatus(StatusCode::kDataLoss, "malformed watch frame"));
  }
}

void WatchService::OnWatchWritable(io::Connection& connection) {
  const auto it = peers_.find(connection.id());
  if (it == peers_.end()) return;
  it->second->watches.OnDrained(loop_.now());
  turns_.Now();
}

void WatchService::OnWatchClosed(io::Connection& connection) {
  const auto it = peers_.find(connection.id());
  if (it == peers_.end()) return;
  it->second->watches.Close(0);  // sends nothing any more: the connection goes now
  closing_.push_back(std::move(it->second));
  peers_.erase(it);
  CloseSome();
}

// A proxy may have had 100,000 subscriptions.
void WatchService::CloseSome() {
  if (closing_.empty()) return;
  if (closing_.front()->watches.Close(kClosedAtOnce)) closing_.pop_front();
  if (!closing_.empty()) loop_.Post([this] { turns_.Now(); });
}

}  // namespace coppice::node
