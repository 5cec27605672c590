#include "common/ui/gatherer.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "common/api/urls.h"
#include "common/base/log.h"
#include "common/base/printable.h"
#include "common/ui/problems.h"
#include "common/ui/report_json.h"

namespace coppice::ui {
namespace {

constexpr int kRelays = 2;
constexpr Micros kSecondAskAfter = 150 * kMillisecond;
constexpr Micros kPause = 2 * kSecond;               // between rounds; the page polls more often
constexpr Micros kStallAfter = 1500 * kMillisecond;  // of delay in a timer
constexpr int kDialsPerRoundMax = 64;                // some milliseconds of work
// A learner that has stopped leaves the registry sooner.
constexpr Micros kWarnAfter = 15 * kSecond;

}  // namespace

std::optional<links::Link::Options> PeerLinkOptions(const replica::Registration& node) {
  const std::vector<io::HostPort> addresses = api::PeerAddresses(node.peer_urls);
  if (addresses.empty()) return std::nullopt;
  links::Link::Options options;
  options.host = addresses.front().host;
  options.port = addresses.front().port;
  options.alternates.assign(addresses.begin() + 1, addresses.end());
  options.node_id = node.id.value();
  return options;
}

bool Gatherer::Peer::Answers() const {
  return link != nullptr && link->connection() != nullptr;
}

Gatherer::Gatherer(io::Loop& loop, io::Transport& transport, Sampler& sampler,
                   std::function<Roster()> roster, std::function<Index()> applied)
    : loop_(loop),
      transport_(transport),
      sampler_(sampler),
      roster_(std::move(roster)),
      applied_(std::move(applied)) {}

void Gatherer::Get(Done done) {
  const bool open = round_timer_.pending();
  if (!open && last_ != nullptr && loop_.now() - round_at_ < kRoundInterval) return done(last_);
  waiting_.push_back(std::move(done));
  if (!open) BeginRound();
}

void Gatherer::GetSummary(OnSummary done) {
  on_summary_ = std::move(done);
  if (!round_timer_.pending()) BeginRound();
}

// While this process did not run, its news grew old and its peers may have closed their
// connections. Neither says anything about those peers, so the next round starts afresh.
void Gatherer::NoticeStall() {
  if (due_ == kNever || loop_.now() - due_ < kStallAfter) return;
  due_ = loop_.now() + kPause;
  stalled_ = true;
  report_.Forget(loop_.now());
}

void Gatherer::ScheduleTick() {
  due_ = loop_.now() + kPause;
  idle_timer_.At(due_, [this] {
    NoticeStall();
    if (loop_.now() - round_at_ >= kIdleAfter && !round_timer_.pending()) return Sleep();
    ScheduleTick();
  });
}

void Gatherer::BeginRound() {
  const Time now = loop_.now();
  NoticeStall();
  if (std::exchange(stalled_, false)) peers_.clear();
  ++round_;
  if (now - std::exchange(round_at_, now) > kPause) report_.Resume(now);
  round_timer_.At(now + kSecondAskAfter, [this] { AskAgain(); });
  ScheduleTick();
  due_ = now + kRoundTimeout;

  report_.SetRoster(now, roster_());
  UpdatePeers();
  if (!CanHearProxies()) SkipProxies();
  awaited_ = {report_.roster().self};
  for (const replica::Registration& node : report_.roster().nodes) {
    const auto peer = peers_.find(node.id);
    const bool answers = peer != peers_.end() && peer->second.Answers();
    if (answers ? report_.Responsive(now, node.id) : report_.Connecting(now, node.id)) {
      awaited_.insert(node.id);
    }
  }
  AskAll(/*relays_only=*/false);
}

// Not if all voters are down.
bool Gatherer::CanHearProxies() const {
  const Roster& roster = report_.roster();
  return std::any_of(roster.nodes.begin(), roster.nodes.end(), [&](const auto& node) {
    if (node.role != NodeRole::kVoter) return false;
    const auto peer = peers_.find(node.id);
    return node.id == roster.self || report_.Connecting(loop_.now(), node.id) ||
           (peer != peers_.end() && peer->second.Answers());
  });
}

void Gatherer::SkipProxies() {
  const Roster& roster = report_.roster();
  for (const replica::Registration& node : roster.nodes) {
    if (node.role == NodeRole::kProxy && node.id != roster.self) report_.OnSkipped(node.id);
  }
}

void Gatherer::AskAll(bool relays_only) {
  relays_wanted_ = kRelays;
  for (const auto& [id, peer] : peers_) {
    if (peer.Answers() && (!relays_only || (peer.voter && relays_wanted_ > 0))) Ask(peer);
  }
  // This process may be the only voter. A proxy's sampler has no proxies to add.
  sampler_.Take(loop_, namespaces_.Request(/*with_proxies=*/true),
                [this](Sample sample) { OnSample(std::move(sample)); });
}

// A voter has the figures of a proxy only from the second time that it is asked for them.
void Gatherer::AskAgain() {
  round_timer_.At(round_at_ + kRoundTimeout, [this] { EndRound(); });
  const auto is_proxy = [this](NodeId id) { return !peers_.contains(id); };
  if (std::any_of(awaited_.begin(), awaited_.end(), is_proxy)) AskAll(/*relays_only=*/true);
}

void Gatherer::UpdatePeers() {
  const Roster& roster = report_.roster();
  std::map<NodeId, Peer> wanted;
  int dials = 0;
  for (const replica::Registration& node : roster.nodes) {
    if (node.id == roster.self || node.role == NodeRole::kProxy) continue;
    const auto known = peers_.find(node.id);
    if (wanted.size() == kLinksMax) {
      report_.OnSkipped(node.id);
    } else if (known != peers_.end() && known->second.urls == node.peer_urls) {
      wanted.insert(peers_.extract(known));
    } else {
      report_.OnConnecting(loop_.now(), node.id);
      if (++dials <= kDialsPerRoundMax) wanted.emplace(node.id, Dial(node));
    }
  }
  peers_ = std::move(wanted);
}

Gatherer::Peer Gatherer::Dial(const replica::Registration& node) {
  Peer peer{node.peer_urls, node.role == NodeRole::kVoter, nullptr};
  std::optional<links::Link::Options> options = PeerLinkOptions(node);
  if (!options) {
    report_.OnUnreachable(node.id, "it has no peer URL");
    return peer;
  }
  options->pause_min = kSecond;
  options->pause_max = 2 * kSecond;
  links::Link::Observer& observer = *this;
  peer.link = std::make_unique<links::Link>(loop_, transport_, std::move(*options), observer,
                                            Rng(node.id.value()));
  peer.link->tag = node.id.value();
  peer.link->Start();
  return peer;
}

void Gatherer::Ask(const Peer& peer) {
  const bool relays =
      peer.voter && relays_wanted_ > 0 && report_.Responsive(loop_.now(), NodeId(peer.link->tag));
  if (relays) --relays_wanted_;
  io::Connection& connection = *peer.link->connection();
  report_.SetApplied(applied_());
  report_.OnAsked(loop_.now(), NodeId(peer.link->tag), connection.round_trip());
  RequestFigures(connection, namespaces_.Request(relays));
}

void Gatherer::OnUp(links::Link& link, io::Connection& connection) {
  const NodeId id(link.tag);
  if (connection.peer().node_id != link.tag) {
    return link.Close(
        MakeStatus(StatusCode::kFailedPrecondition, "another node listens at its peer URL"));
  }
  report_.OnConnecting(loop_.now(), id);
  Peer& peer = peers_.at(id);
  peer.down_since = kNever;
  peer.warned = false;
  Ask(peer);
}

void Gatherer::OnFrame(links::Link& link, const io::Frame& frame) {
  if (frame.type == io::FrameType::kGoAway) return link.connection()->Send(frame);
  const NodeId id(link.tag);
  const io::Connection& connection = *link.connection();
  if (connection.peer().node_id != link.tag) return;
  if (frame.type == io::kFiguresFrame) {
    Sample sample;
    if (DecodeSample(frame.payload, sample) && sample.own().id() == id.value()) {
      OnSample(std::move(sample));
    }
  }
}

void Gatherer::OnFailed(links::Link& link, const Status& reason) {
  NoticeStall();
  if (stalled_) return;
  report_.OnUnreachable(NodeId(link.tag), std::string(MessageOf(reason)));
  WarnIfUnreachable(NodeId(link.tag), reason);
  StopAwaiting(NodeId(link.tag));
}

// Voters report their connections to each other themselves.
void Gatherer::WarnIfUnreachable(NodeId id, const Status& reason) {
  const auto found = peers_.find(id);
  if (found == peers_.end() || found->second.voter) return;
  Peer& peer = found->second;
  peer.down_since = std::min(peer.down_since, loop_.now());
  if (loop_.now() - peer.down_since < kWarnAfter || std::exchange(peer.warned, true)) return;
  COPPICE_LOG(kWarn, "cannot reach learner {:x} at {}: {}; check its --advertise-peer-urls",
              id.value(), Printable(fmt::format("{}", fmt::join(peer.urls, ","))),
              MessageOf(reason));
}

void Gatherer::OnSample(Sample sample) {
  report_.SetApplied(applied_());
  for (NamespaceList& list : *sample.mutable_namespaces()) namespaces_.Add(std::move(list));
  // The sender comes last, so that the round cannot end before its proxies are recorded.
  *sample.add_proxies() = std::move(*sample.mutable_own());
  for (Figures& figures : *sample.mutable_proxies()) {
    const NodeId id(figures.id());
    report_.OnFigures(loop_.now(), std::move(figures));
    StopAwaiting(id);
  }
}

void Gatherer::StopAwaiting(NodeId node) {
  if (awaited_.erase(node) == 0 || !awaited_.empty()) return;
  round_timer_.Cancel();
  EndRound();
}

void Gatherer::EndRound() {
  NoticeStall();
  due_ = loop_.now() + kPause;
  awaited_.clear();
  last_ = nullptr;
  const Time now = loop_.now();
  const std::vector<NodeView> views = report_.Views(now);
  std::set<std::uint64_t> digests;
  for (const NodeView& node : views) {
    if (node.figures != nullptr) digests.insert(node.figures->namespaces_digest());
  }
  namespaces_.Retain(digests);
  const NamespaceOverlaps& overlaps = namespaces_.FindOverlaps();
  if (on_summary_) std::exchange(on_summary_, nullptr)(FindCapacity(views), overlaps.count);
  if (waiting_.empty()) return;
  report_.SetApplied(applied_());
  last_ = std::make_shared<const Round>(MakeRound(views, overlaps));
  for (const Done& done : std::exchange(waiting_, {})) done(last_);
}

Round Gatherer::MakeRound(NodeViews views, const NamespaceOverlaps& overlaps) const {
  const auto json = [&](bool with_names) {
    ClusterReport report = report_.Build(loop_.now());
    report.set_round(round_);
    for (Problem& problem : DescribeOverlaps(views, overlaps, with_names)) {
      *report.add_problems() = std::move(problem);
    }
    return ReportJson(report);
  };
  return {json(false), overlaps.count == 0 ? "" : json(true), report_.SumUsage(loop_.now())};
}

void Gatherer::Sleep() {
  due_ = kNever;
  peers_.clear();
  report_ = {};
  namespaces_ = {};
  last_ = nullptr;
}

}  // namespace coppice::ui
