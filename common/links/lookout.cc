#include "common/links/lookout.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/links/link.h"
#include "common/replica/replica_wire.h"

namespace coppice::links {
namespace {

// A voter that waits for the other founders sends only its Hello.
constexpr Micros kNodeStatusTimeout = 2 * kSecond;

Link::Options SingleDialTo(Lookout::Place place) {
  return {.host = std::move(place.address.host),
          .port = place.address.port,
          .redial = false,
          .alternates = std::move(place.alternates)};
}

}  // namespace

// Question fills in one sighting from a node's Hello, its lineage and its first status.
class Lookout::Question final : private Link::Observer {
 public:
  Question(Lookout& lookout, Place place, Sighting& seen)
      : lookout_(lookout),
        seen_(seen),
        asked_at_(lookout.loop_.now()),
        link_(lookout.loop_, lookout.transport_, SingleDialTo(std::move(place)), *this, Rng(0)) {
    link_.Start();
  }
  ~Question() override {
    if (timer_ != 0) lookout_.loop_.Cancel(timer_);
  }

 private:
  void OnUp(Link& /*link*/, io::Connection& connection) override {
    const io::Hello& hello = connection.peer();
    seen_.cluster_id = hello.cluster_id;
    seen_.replaced_cluster = hello.replaced_cluster;
    seen_.node = NodeId(hello.node_id);
    seen_.voter = hello.role == NodeRole::kVoter;
    timer_ = lookout_.loop_.RunAt(lookout_.loop_.Refresh() + kNodeStatusTimeout, [this] {
      timer_ = 0;
      Close();
    });
  }

  void OnFrame(Link& /*link*/, const io::Frame& frame) override {
    if (frame.type == io::FrameType::kLineage && !DecodeLineage(frame.payload, seen_.lineage)) {
      seen_.lineage = {};
    }
    replica::NodeState state;
    if (frame.type != io::FrameType::kNodeState || !DecodeNodeState(frame.payload, state)) return;
    seen_.ready = state.ready;
    seen_.applied = state.applied;
    // The age is doubled in case that node's clock runs slower than ours.
    if (state.staleness >= 0 && state.staleness < asked_at_ / 2) {
      seen_.fresh_as_of = asked_at_ - 2 * state.staleness;
    }
    Close();
  }

  void OnDown(Link& link, const Status& reason) override { OnFailed(link, reason); }
  void OnFailed(Link& /*link*/, const Status& /*reason*/) override {
    if (--lookout_.unanswered_ == 0) lookout_.After(0, &Lookout::Conclude);
  }
  void Close() { link_.Close(MakeStatus(StatusCode::kCancelled, "only asked who is there")); }

  Lookout& lookout_;
  Sighting& seen_;
  const Time asked_at_;
  io::Loop::TimerId timer_ = 0;
  Link link_;
};

Lookout::Lookout(io::Loop& loop, io::Transport& transport, const OwnLineage& own,
                 const Options& options, Owner& owner)
    : loop_(loop), transport_(transport), own_(own), options_(options), owner_(owner) {}

Lookout::~Lookout() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

void Lookout::Start() {
  started_at_ = loop_.now();
  Tick();
}

Time Lookout::ServedAt() const {
  return std::max(owner_.served_at(), started_at_);
}

bool Lookout::IsServed() const {
  return loop_.now() - ServedAt() < options_.patience;
}

void Lookout::After(Micros delay, void (Lookout::*step)()) {
  timer_ = loop_.RunAt(loop_.now() + delay, [this, step] {
    timer_ = 0;
    (this->*step)();
  });
}

void Lookout::Tick() {
  questions_.clear();
  if (IsServed()) {
    warned_ = false;
    return After(options_.every, &Lookout::Tick);
  }
  std::vector<Place> places = owner_.Places();
  sightings_.assign(places.size(), {});
  unanswered_ = places.size();
  for (std::size_t i = 0; i < places.size(); ++i) {
    const Place& place = places[i];
    sightings_[i] = {{place.address.host, place.address.port}, place.registered, place.upstream};
    questions_.push_back(std::make_unique<Question>(*this, std::move(places[i]), sightings_[i]));
  }
}

void Lookout::Conclude() {
  if (IsServed()) return Tick();
  const ReplacementJudge::Own own{.cluster_id = own_.cluster_id(),
                                  .lineage = own_.Get(),
                                  .served_at = ServedAt(),
                                  .has_data = options_.role == NodeRole::kLearner,
                                  .log_differs = owner_.log_differed_at() > owner_.served_at()};
  // A proxy's other loops may have extended the lineage since this turn began.
  const auto [replacement, old_voter] = judge_.Step(loop_.Refresh(), own, sightings_);
  if (replacement && old_voter == nullptr) return owner_.OnReplaced(*replacement);
  if (replacement && !std::exchange(warned_, true)) {
    const PeerAddress& at = old_voter->address;
    COPPICE_LOG(kWarn,
                "cluster {:x} appears to have replaced cluster {:x}, but the old voter at {}:{} is "
                "still running: stop it to let this {} switch",
                replacement->cluster_id, own.cluster_id, at.first, at.second,
                NameOf(options_.role));
  }
  After(options_.every, &Lookout::Tick);
}

}  // namespace coppice::links
