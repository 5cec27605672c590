#include "common/links/survey.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <utility>

#include "common/links/link.h"
#include "common/replica/replica_wire.h"

namespace coppice::links {
namespace {

// A voter that waits for the other founders sends only its Hello.
constexpr Micros kNodeStatusTimeout = 2 * kSecond;
constexpr Micros kRedialPauseMax = 200 * kMillisecond;
// A learner may be configured to stay ready for much longer.
constexpr Micros kLeaderEvidenceMax = 5 * kSecond;

bool ShowsLeader(const replica::NodeState& state) {
  if (state.role != NodeRole::kVoter) return state.ready && state.staleness <= kLeaderEvidenceMax;
  return state.ready || (state.leader == state.id && state.leader != NodeId());
}

}  // namespace

// Question fills in one sighting from a node's Hello, its lineage and its first status.
class Survey::Question final : private Link::Observer {
 public:
  Question(Survey& survey, Place place, bool redial, Sighting& seen)
      : survey_(survey), seen_(seen), asked_at_(survey.loop_.now()) {
    Link::Options options{.host = std::move(place.address.host),
                          .port = place.address.port,
                          .pause_max = kRedialPauseMax,
                          .redial = redial,
                          .alternates = std::move(place.alternates)};
    Link::Observer& observer = *this;
    link_.emplace(survey.loop_, survey.transport_, std::move(options), observer, Rng(0)).Start();
  }
  ~Question() override { CancelTimer(); }

  bool open() const { return link_.has_value(); }

 private:
  void OnUp(Link& link, io::Connection& connection) override {
    const io::Hello& hello = connection.peer();
    seen_.cluster_id = hello.cluster_id;
    seen_.forced_from = hello.replaced_cluster;
    seen_.restored = hello.restored.backup != 0;
    seen_.node = NodeId(hello.node_id);
    seen_.voter = hello.role == NodeRole::kVoter;
    seen_.lineage = {};
    timer_ = survey_.loop_.RunAt(survey_.loop_.Refresh() + kNodeStatusTimeout, [this, &link] {
      timer_ = 0;
      link.Close(MakeStatus(StatusCode::kCancelled, "sent no status"));
    });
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
    CancelTimer();
    if (!link.options().redial) End();
  }

  void OnFailed(Link& link, const Status& reason) override {
    survey_.observer_.OnUnreachable(seen_.address, reason);
    OnDown(link, reason);
  }

  void End() {
    CancelTimer();
    link_.reset();
    survey_.observer_.OnProgress();
  }

  void CancelTimer() {
    if (timer_ != 0) survey_.loop_.Cancel(std::exchange(timer_, 0));
  }

  Survey& survey_;
  Sighting& seen_;
  const Time asked_at_;
  io::Loop::TimerId timer_ = 0;
  std::optional<Link> link_;
};

Survey::Survey(io::Loop& loop, io::Transport& transport, std::vector<Place> places, bool redial,
               Observer& observer)
    : loop_(loop), transport_(transport), observer_(observer), sightings_(places.size()) {
  for (std::size_t i = 0; i < places.size(); ++i) {
    Place& place = places[i];
    sightings_[i] = {{place.address.host, place.address.port}, place.registered, place.upstream};
    questions_.push_back(
        std::make_unique<Question>(*this, std::move(place), redial, sightings_[i]));
  }
}

Survey::~Survey() = default;

bool Survey::complete() const {
  return std::ranges::none_of(questions_, &Question::open);
}

}  // namespace coppice::links
