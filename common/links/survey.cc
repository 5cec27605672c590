#include "common/links/survey.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "common/io/net/connector.h"
#include "common/io/timer.h"
#include "common/links/link.h"
#include "common/replica/replica_wire.h"

namespace coppice::links {
namespace {

// A voter that waits for the other founders sends only its Hello.
constexpr Micros kNodeStatusTimeout = 2 * kSecond;
// A learner may be configured to stay ready for much longer.
constexpr Micros kLeaderEvidenceMax = 5 * kSecond;

bool ShowsLeader(const replica::NodeState& state) {
  if (state.role != NodeRole::kVoter) return state.ready && state.staleness <= kLeaderEvidenceMax;
  return state.ready || (state.leader == state.id && state.leader != NodeId());
}

// A failed handshake says more than a failed connect.
int Rank(const io::DialFailure& failure) {
  return failure.refused ? 0 : MessageOf(failure.status).starts_with("cannot reach") ? 1 : 2;
}

}  // namespace

// Question fills in one sighting from a node's Hello, its lineage and its first status.
class Survey::Question final : private Link::Observer {
 public:
  Question(Survey& survey, const Place& place, Sighting silence, std::function<void()> on_failed)
      : survey_(survey),
        seen_(std::move(silence)),
        on_failed_(std::move(on_failed)),
        asked_at_(survey.loop_.now()) {
    Link::Options options{.host = place.address.host,
                          .port = place.address.port,
                          .pause_max = Link::kStartupPauseMax,
                          .redial = survey.redial_,
                          .alternates = place.alternates,
                          .ip = seen_.ip};
    Link::Observer& observer = *this;
    link_.emplace(survey.loop_, survey.transport_, std::move(options), observer, Rng(0)).Start();
  }

  bool open() const { return link_.has_value(); }
  bool answered() const { return seen_.cluster_id != 0; }
  const Sighting& seen() const { return seen_; }
  const io::DialFailure& failure() const { return failure_; }  // of the last dial; OK if none

 private:
  void OnUp(Link& link, io::Connection& connection) override {
    const io::Hello& hello = connection.peer();
    failure_ = {};
    seen_.cluster_id = hello.cluster_id;
    seen_.forced_from = hello.replaced_cluster;
    seen_.restored = hello.restored.backup != 0;
    seen_.auth_enabled = hello.auth_enabled.value_or(false);
    seen_.node = NodeId(hello.node_id);
    seen_.voter = hello.role == NodeRole::kVoter;
    seen_.lineage = {};
    timer_.At(survey_.loop_.Refresh() + kNodeStatusTimeout,
              [&link] { link.Close(MakeStatus(StatusCode::kCancelled, "sent no status")); });
    survey_.observer_.OnProgress();
  }

  void OnFrame(Link& /*link*/, const io::Frame& frame) override {
    if (frame.type == io::FrameType::kLineage && !DecodeLineage(frame.payload, seen_.lineage)) {
      seen_.lineage = {};
    }
    replica::NodeState state;
    if (frame.type != io::FrameType::kNodeState || !DecodeNodeState(frame.payload, state)) return;
    seen_.has_leader = ShowsLeader(state);
    seen_.applied = state.applied;
    // The age is doubled in case that node's clock runs slower than ours.
    if (state.staleness >= 0 && state.staleness < asked_at_ / 2) {
      seen_.fresh_as_of = asked_at_ - 2 * state.staleness;
    }
    End();
  }

  void OnDown(Link& link, const Status& /*reason*/) override {
    timer_.Cancel();
    if (!link.options().redial) End();
  }

  void OnFailed(Link& link, const Status& reason) override {
    failure_ = {reason, link.refused()};
    on_failed_();
    OnDown(link, reason);
  }

  void End() {
    timer_.Cancel();
    link_.reset();
    survey_.observer_.OnProgress();
  }

  Survey& survey_;
  Sighting seen_;
  io::DialFailure failure_;
  const std::function<void()> on_failed_;
  const Time asked_at_;
  io::Timer timer_{survey_.loop_};
  std::optional<Link> link_;
};

// Inquiry looks up one place, and has a question for each of its IP addresses.
class Survey::Inquiry {
 public:
  Inquiry(Survey& survey, Place place) : survey_(survey), place_(std::move(place)) {
    // A place with alternates is one node, which the dial finds at whichever address answers.
    if (place_.alternates.empty()) LookUp();
    if (lookup_ == nullptr) Ask({});
  }

  bool open() const {
    if (questions_.empty()) return lookup_ != nullptr || survey_.redial_;
    return std::ranges::any_of(questions_, [](const auto& each) { return each.second.open(); });
  }

  void AddSightings(std::vector<Sighting>& out) const {
    if (questions_.empty()) out.push_back(Silence({}));
    for (const auto& [ip, question] : questions_) out.push_back(question.seen());
  }

 private:
  Sighting Silence(const std::string& ip) const {
    return {.address = {place_.address.host, place_.address.port},
            .registered = place_.registered,
            .upstream = place_.upstream,
            .ip = ip};
  }

  void LookUp() {
    lookup_ = survey_.transport_.Resolve(place_.address.host,
                                         [this](const auto& ips) { OnResolved(ips); });
  }

  void OnResolved(const StatusOr<std::vector<std::string>>& ips) {
    lookup_.reset();
    if (ips.ok()) {
      std::erase_if(questions_, [&ips](const auto& each) {
        return std::ranges::count(*ips, each.first) == 0 && !each.second.answered();
      });
      for (const std::string& ip : *ips) {
        if (questions_.size() < io::Connector::kAddressesPerHostMax) Ask(ip);
      }
    } else if (questions_.empty()) {
      Report(MakeStatus(
          StatusCode::kUnavailable,
          fmt::format("cannot reach {}: {}", place_.address.ToString(), MessageOf(ips.status()))));
    }
    if (!open()) return survey_.observer_.OnProgress();
    if (!survey_.redial_) return;
    timer_.At(survey_.loop_.now() + Link::kStartupPauseMax, [this] {
      if (open()) LookUp();
    });
  }

  void Ask(const std::string& ip) {
    questions_.try_emplace(ip, survey_, place_, Silence(ip), [this] { OnFailed(); });
  }

  // Many names have an IPv6 address at which nobody listens. That is no news, and no cause.
  void OnFailed() {
    const io::DialFailure* cause = nullptr;
    for (const auto& [ip, question] : questions_) {
      if (question.failure().status.ok()) return;
      if (cause == nullptr || Rank(question.failure()) > Rank(*cause)) cause = &question.failure();
    }
    if (cause != nullptr) Report(cause->status);
  }

  void Report(const Status& reason) {
    survey_.observer_.OnUnreachable({place_.address.host, place_.address.port}, reason);
  }

  Survey& survey_;
  const Place place_;
  std::unique_ptr<io::Transport::Lookup> lookup_;
  io::Timer timer_{survey_.loop_};
  std::map<std::string, Question> questions_;  // by IP address; empty if nothing was looked up
};

Survey::Survey(io::Loop& loop, io::Transport& transport, std::vector<Place> places, bool redial,
               Observer& observer)
    : loop_(loop), transport_(transport), redial_(redial), observer_(observer) {
  for (Place& place : places) {
    inquiries_.push_back(std::make_unique<Inquiry>(*this, std::move(place)));
  }
}

Survey::~Survey() = default;

bool Survey::complete() const {
  return std::ranges::none_of(inquiries_, &Inquiry::open);
}

std::vector<Sighting> Survey::sightings() const {
  std::vector<Sighting> all;
  for (const auto& inquiry : inquiries_) inquiry->AddSightings(all);
  return all;
}

}  // namespace coppice::links
