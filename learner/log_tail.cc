#include "learner/log_tail.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "common/api/urls.h"
#include "common/base/log.h"
#include "common/process/flags/flags.h"
#include "common/replica/replica_wire.h"
#include "learner/alternates.h"

namespace coppice::learner {

using replica::ReadGate;
using replica::TailSink;
using replica::TailSource;

namespace {

constexpr std::size_t kSentRoundsMax = 64;  // far more than are ever out at a time

// Gives the candidates of --upstream the IDs under which their addresses are registered.
void IdentifyConfigured(const replica::Registry& registry, NodeId except,
                        std::vector<TailSink::Candidate>& candidates) {
  for (TailSink::Candidate& candidate : candidates) {
    if (!candidate.configured) continue;
    for (const auto& [id, node] : registry.nodes()) {
      if (id == except) continue;
      const std::vector<std::string>& urls = node.registration.peer_urls;
      if (std::find(urls.begin(), urls.end(), candidate.address) != urls.end()) candidate.id = id;
    }
  }
}

void SendRenewalsOver(io::Connection* connection, const replica::RenewBundle& renewals) {
  if (connection == nullptr || renewals.empty()) return;
  connection->Send(io::FrameType::kRegistryRenew, replica::EncodeRenewBundle(renewals));
}

}  // namespace

LogTail::LogTail(io::Turns& turns, io::Transport& transport, const replica::Registry& registry,
                 const Options& options, Rng rng)
    : turns_(turns),
      transport_(transport),
      registry_(registry),
      options_(options),
      rng_(rng),
      sink_(options.sink, Rng(rng_.Next())) {}

void LogTail::Start(Index index, Term term) {
  Arrive(TailSink::Input(TailSink::SnapshotInstalled{index, term, options_.sink.cluster_id}));
}

void LogTail::SetUpstreams(std::vector<api::Url> upstreams) {
  options_.upstreams = std::move(upstreams);
  told_backend_changes_.reset();
  turns_.Now();
}

void LogTail::Step(Time now, Input input, Output& output) {
  failing_ = input.failing;
  if (input.round_confirmed != 0) {
    heard_at_ = now;
    Take(now, TailSink::RoundCompleted{input.round_confirmed}, output);
  }
  for (const Arrived& arrived : std::exchange(arrived_, {})) {
    if (const auto* reply = std::get_if<Reply>(&arrived)) {
      if (reply->link == current_) TakeReply(now, reply->message, output);
    } else if (const auto* lease = std::get_if<LeaseMessage>(&arrived)) {
      if (lease->link == current_) output.read_leases.push_back(lease->message);
    } else {
      Take(now, std::get<TailSink::Input>(arrived), output);
    }
  }
  // Most changes concern proxies, which are no candidates.
  if ((!input.registry_changes.empty() || !told_backend_changes_) &&
      told_backend_changes_ != registry_.backend_changes()) {
    told_backend_changes_ = registry_.backend_changes();
    TellCandidates(now, output);
  }
  if (now >= sink_.NextDeadline()) Take(now, TailSink::Timer{}, output);
  for (const ReadGate::SendRound& round : input.rounds) {
    // A relaxed round waits for the leader's next heartbeat, which would delay readiness.
    const bool relaxed = round.relaxed && heard_at_ != 0;
    const replica::ReadRound request{.id = round.id,
                                     .relaxed = relaxed,
                                     .traces = std::string(round.traces),
                                     .paused = round.paused};
    Send(current_, io::FrameType::kReadRound, replica::EncodeReadRound(request));
    sent_rounds_.push_back({round.id, sink_.last_index()});
    if (sent_rounds_.size() > kSentRoundsMax) sent_rounds_.pop_front();
  }
  if (const auto link = links_.find(current_); link != links_.end()) {
    SendRenewalsOver(link->second->connection(), input.renewals);
  }
  for (const replica::ToGrantor& message : input.read_leases) {
    const replica::ReadLeaseFrame frame = replica::EncodeReadLease(message);
    Send(current_, frame.type, frame.payload);
  }
  StepHeartbeats(input.renewals, output);
  if (sink_.wants_snapshot()) output.needs_state = sink_.last_index() + 1;
}

void LogTail::StepHeartbeats(const replica::RenewBundle& renewals, Output& output) {
  if (!sink_.wants_snapshot()) {
    heartbeats_.reset();
  } else if (!heartbeats_) {
    std::vector<api::Url> addresses;
    for (const replica::UpstreamList::Peer& peer : sink_.upstreams()) {
      const auto url = api::ParseUrl("upstream", peer.candidate.address);
      if (url.ok() && (peer.candidate.configured || peer.candidate.voter))
        addresses.push_back(*url);
    }
    if (addresses.empty()) return;
    heartbeats_.emplace(turns_, transport_, std::move(addresses), Rng(rng_.Next()));
  }
  io::Connection* const connection = heartbeats_ ? heartbeats_->connection() : nullptr;
  const bool was_up = std::exchange(heartbeats_up_, connection != nullptr);
  if (connection == nullptr) return;
  if (!was_up) output.way_changed = true;
  SendRenewalsOver(connection, renewals);
}

std::string LogTail::UpstreamAddress() const {
  const std::string url = sink_.upstream_address();
  return url.substr(url.rfind('/') + 1);
}

// What this learner had when it asked was committed, so the leader had it too, unless its history
// is another one. Then its word says nothing about the state here.
void LogTail::TakeReply(Time now, const replica::ReadRoundReply& reply, Output& output) {
  commit_stalled_ = reply.commit_stalled;
  if (!reply.ok) {
    output.rounds.emplace_back(ReadGate::UpstreamRefused{reply.id});
    return;
  }
  const auto sent = std::find_if(sent_rounds_.begin(), sent_rounds_.end(),
                                 [&](const SentRound& round) { return round.id == reply.id; });
  if (sent == sent_rounds_.end() || reply.index >= sent->last_index) {
    if (sent != sent_rounds_.end()) sent_rounds_.erase(sent);
    output.rounds.emplace_back(ReadGate::UpstreamAnswer{reply.id, reply.index});
    output.answer = reply;
    return;
  }
  COPPICE_LOG(kError,
              "log tail: the leader behind {} has entries up to {}, and this learner had {}: their "
              "histories have diverged",
              sink_.upstream_address(), reply.index.value(), sent->last_index.value());
  Take(now, TailSink::Diverged{}, output);
}

void LogTail::Take(Time now, const TailSink::Input& input, Output& output) {
  sink_.Step(now, input, out_);
  TailSink::Output out = std::exchange(out_, {});
  for (const std::string& note : out.notes) COPPICE_LOG(kInfo, "log tail: {}", note);
  for (const std::uint64_t link : out.disconnect) links_.erase(link);
  if (out.upstream) ChangeUpstream(*out.upstream, output);
  if (out.other_history) other_history_at_ = now;
  for (const TailSink::Connect& connect : out.connect) Connect(connect);
  for (const TailSink::SendSubscribe& send : out.subscribe) {
    Send(send.link, io::FrameType::kTailSubscribe, replica::EncodeTailSubscribe(send.message));
  }
  for (const TailSink::SendCredit& send : out.credit) {
    Send(send.link, io::FrameType::kCredit, replica::EncodeTailCredit(send.bytes));
  }
  if (out.path) {
    output.tail.emplace_back(TailSource::PathChanged{std::move(out.path->nodes), out.path->rooted});
  }
  if (told_leader_ != std::pair(sink_.leader(), sink_.leader_term())) {
    told_leader_ = {sink_.leader(), sink_.leader_term()};
    output.tail.emplace_back(TailSource::LeaderIs{told_leader_.first, told_leader_.second});
  }
  std::move(out.apply.begin(), out.apply.end(), std::back_inserter(output.committed));
}

void LogTail::ChangeUpstream(std::uint64_t link, Output& output) {
  current_ = link;
  sent_rounds_.clear();
  const auto it = links_.find(link);
  const io::Connection* const connection = it == links_.end() ? nullptr : it->second->connection();
  if (connection != nullptr) local_host_ = connection->local_host();
  output.way_changed = true;
  output.read_leases.emplace_back(replica::ReadLeaseLinkLost{});
  output.rounds.emplace_back(ReadGate::UpstreamDown{});
  if (current_ != 0) output.rounds.emplace_back(ReadGate::UpstreamUp{});
}

void LogTail::TellCandidates(Time now, Output& output) {
  TailSink::Candidates candidates;
  TailSource::Voters voters;
  std::set<std::string> listed;
  for (const api::Url& url : options_.upstreams) {
    listed.insert(url.ToString());
    candidates.list.push_back({url.ToString(), NodeId(), false, true});
  }
  for (const auto& [id, node] : registry_.nodes()) {
    const replica::Registration& other = node.registration;
    if (id == options_.own.id || other.role == NodeRole::kProxy || other.peer_urls.empty()) {
      continue;
    }
    const std::string& address = other.peer_urls.front();
    if (other.role == NodeRole::kVoter) voters.addresses.push_back(address);
    if (!listed.insert(address).second) continue;
    candidates.list.push_back({address, id, other.role == NodeRole::kVoter, false});
  }
  if (options_.own.zone.empty()) {
    // Its own advertised address may be a name that it shares with its upstreams.
    IdentifyConfigured(registry_, options_.own.id, candidates.list);
    candidates.zone =
        replica::PlanOverflow(registry_.nodes(), options_.own, options_.relay_fan_out);
  } else {
    IdentifyConfigured(registry_, NodeId(), candidates.list);
    candidates.zone = replica::PlanZone(registry_.nodes(), options_.own);
  }
  // Before the registry is here: those that this learner asks itself know more.
  if (voters.addresses.empty()) {
    for (const api::Url& url : options_.upstreams) voters.addresses.push_back(url.ToString());
  }
  output.tail.emplace_back(std::move(voters));
  Take(now, std::move(candidates), output);
}

node::Log::Takes LogTail::TakesState(Index index, Term /*term*/) const {
  return (sink_.wants_snapshot() || failing_) && index > sink_.last_index() ? Takes::kNow
                                                                            : Takes::kNever;
}

void LogTail::StateTaken(Index index, Term term) {
  // A subscription that is still open is at an older entry, and has used up its credit.
  Arrive(TailSink::Input(TailSink::ConnectionLost{current_}));
  Arrive(TailSink::Input(TailSink::SnapshotInstalled{index, term, 0}));
}

void LogTail::Resize(const MemoryPlan& plan) {
  sink_.ResizeBuffer(std::min(replica::TailSinkConfig().buffer_bytes_max, plan.buffer_bytes));
}

void LogTail::SkippedTo(Index index) {
  Arrive(TailSink::Input(TailSink::Applied{index}));
}

node::Log::Standing LogTail::standing() const {
  return {.leader = sink_.leader(),
          .term = sink_.leader_term(),
          .commit = sink_.commit(),
          .parent = sink_.upstream_id(),
          .commit_stalled = commit_stalled_,
          .rooted = sink_.rooted()};
}

replica::Registration LogTail::Own() const {
  replica::Registration own = options_.own;
  own.client_urls = process::AdvertisedUrls(options_.advertise_client_urls,
                                            options_.listen_client_urls, local_host_);
  own.peer_urls =
      process::AdvertisedUrls(options_.advertise_peer_urls, options_.listen_peer_urls, local_host_);
  if (!options_.listen_metrics_urls.empty()) {
    own.metrics_url =
        process::AdvertisedUrls({}, options_.listen_metrics_urls, local_host_).front();
  }
  own.parent = sink_.upstream_id();
  return own;
}

void LogTail::Applied(std::span<const EntryPtr> entries, mvcc::ApplyOutput& out) {
  if (options_.on_applied) options_.on_applied(entries, out);
  arrived_.emplace_back(TailSink::Input(TailSink::Applied{entries.back()->index()}));
}

// --- Connections.

void LogTail::Arrive(Arrived arrived) {
  arrived_.push_back(std::move(arrived));
  turns_.Now();
}

void LogTail::Connect(const TailSink::Connect& connect) {
  const auto url = api::ParseUrl("upstream", connect.address);
  if (!url.ok()) return Arrive(TailSink::Input(TailSink::ConnectionLost{connect.link}));
  links::Link::Options address;
  address.host = url->host;
  address.port = url->port;
  address.alternates = RegisteredAlternates(registry_, *url);
  address.connection_class = io::ConnectionClass::kTail;
  address.redial = false;
  auto& link = links_[connect.link];
  link = std::make_unique<links::Link>(turns_.loop(), transport_, address, *this, Rng(rng_.Next()));
  link->tag = connect.link;
  link->Start();
}

void LogTail::OnUp(links::Link& link, io::Connection& /*connection*/) {
  complaint_.clear();
  Arrive(TailSink::Input(TailSink::ConnectionUp{link.tag}));
}

void LogTail::OnDown(links::Link& link, const Status& /*reason*/) {
  Arrive(TailSink::Input(TailSink::ConnectionLost{link.tag}));
}

// Dials are repeated for as long as it takes: a reason is said once.
void LogTail::OnFailed(links::Link& link, const Status& reason) {
  if (complaint_ != MessageOf(reason)) {
    complaint_ = MessageOf(reason);
    COPPICE_LOG(kWarn, "log tail: cannot connect to an upstream: {}", complaint_);
  }
  Arrive(TailSink::Input(TailSink::ConnectionLost{link.tag}));
}

void LogTail::OnFrame(links::Link& link, const io::Frame& frame) {
  if (Decode(link.tag, frame)) return;
  COPPICE_LOG(kError, "the upstream {} sent a malformed frame of type {}", sink_.upstream_address(),
              static_cast<int>(frame.type));
  link.Close(MakeStatus(StatusCode::kDataLoss, "malformed tail frame"));
}

void LogTail::OnPartialFrame(links::Link& link) {
  Arrive(TailSink::Input(TailSink::Receiving{link.tag}));
}

bool LogTail::Decode(std::uint64_t link, const io::Frame& frame) {
  const auto to_sink = [&](auto input, auto decode) {
    if (!decode(frame.payload, input.message)) return false;
    Arrive(TailSink::Input(std::move(input)));
    return true;
  };
  switch (frame.type) {
    case io::FrameType::kTailState:
      return to_sink(TailSink::State{link, {}}, replica::DecodeTailState);
    case io::FrameType::kTailEntries:
      return to_sink(TailSink::Entries{link, {}}, replica::DecodeTailEntries);
    case io::FrameType::kTailBehind:
      return to_sink(TailSink::Behind{link, {}}, replica::DecodeTailBehind);
    case io::FrameType::kTailRefused:
      return to_sink(TailSink::Refused{link, {}}, replica::DecodeTailRefused);
    case io::FrameType::kReadRoundReply: {
      Reply reply{link, {}};
      if (!replica::DecodeReadRoundReply(frame.payload, reply.message)) return false;
      Arrive(reply);
      return true;
    }
    case io::FrameType::kReadLeaseGrant:
    case io::FrameType::kReadLeaseRecall: {
      LeaseMessage lease{link, {}};
      if (!replica::DecodeReadLease(frame.type, frame.payload, lease.message)) return false;
      Arrive(std::move(lease));
      return true;
    }
    default:
      return true;  // a newer upstream's: not for us
  }
}

void LogTail::Send(std::uint64_t link, io::FrameType type, std::string_view payload) {
  const auto it = links_.find(link);
  if (it != links_.end()) it->second->Send(type, payload);
}

}  // namespace coppice::learner
