#include "common/node/core/source_finder.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>

#include "common/links/link.h"

namespace coppice::node {
namespace {

constexpr std::size_t kSourcesProbed = 8;  // of the neighbors, and of the best sources
constexpr std::size_t kSourceProbesMax = 64;
constexpr Micros kWaitForFallbacks = 50 * kMillisecond;  // once the best source is known
constexpr Micros kSourcesReused = kSecond;
constexpr Micros kSourcesOutdated = 10 * kSecond;  // if nobody has taken them

}  // namespace

// Search closes its connections when it ends, even if its result is no longer wanted.
class SourceFinder::Search final : private links::Link::Observer, private io::TurnTask {
 public:
  Search(SourceFinder& finder, const replica::Registry& registry,
         const SnapshotSources::Known& known)
      : finder_(finder),
        turns_(finder.turns_.loop(), *this),
        sources_(known, registry.nodes(), finder.rng_.Next()),
        version_(registry.version()),
        deadline_(turns_.loop().now() + kPatience) {
    ProbeFirstOf(known.neighbors);
    turns_.Now();
  }

  Time ended_at() const { return ended_at_; }
  std::vector<api::Url> Result() const {
    return sources_.Ordered(SnapshotSources::Unknown::kAfterReady);
  }

 private:
  struct Probe {
    api::Url url;
    std::unique_ptr<links::Link> link{};  // null once it has ended
    std::uint64_t awaited_version = 0;    // of the registry, if the node was asked for it
    replica::Registry registry{};
  };

  void OnTurn(Time now) override {
    if (ended_at_ != kNever) return;
    if (now < deadline_) {
      const std::vector<api::Url> best = sources_.Ordered(SnapshotSources::Unknown::kAsReady);
      ProbeFirstOf(best);
      if (!best.empty() && sources_.IsReady(best.front()) && AwaitedVersion() == version_) {
        deadline_ = std::min(deadline_, now + kWaitForFallbacks);
      }
      const auto open = [](const Probe& probe) { return probe.link != nullptr; };
      if (std::ranges::any_of(probes_, open)) return turns_.At(deadline_);
    }
    probes_.clear();
    ended_at_ = now;
    finder_.turns_.Now();
  }

  void ProbeFirstOf(const std::vector<api::Url>& urls) {
    for (std::size_t i = 0; i < std::min(urls.size(), kSourcesProbed); ++i) {
      const api::Url& url = urls[i];
      const auto same = [&url](const Probe& probe) { return probe.url.Address() == url.Address(); };
      if (probes_.size() == kSourceProbesMax || std::ranges::any_of(probes_, same)) continue;
      const links::Link::Options options{.host = url.host, .port = url.port, .redial = false};
      links::Link::Observer& observer = *this;
      probes_.push_back({url, std::make_unique<links::Link>(turns_.loop(), finder_.transport_,
                                                            options, observer, Rng(0))});
      probes_.back().link->tag = probes_.size() - 1;
      probes_.back().link->Start();
    }
  }

  std::uint64_t AwaitedVersion() const {
    std::uint64_t version = version_;
    for (const Probe& probe : probes_) version = std::max(version, probe.awaited_version);
    return version;
  }

  void OnUp(links::Link& /*link*/, io::Connection& /*connection*/) override {}
  void OnFailed(links::Link& link, const Status& reason) override { OnDown(link, reason); }
  void OnDown(links::Link& link, const Status& /*reason*/) override {
    sources_.SetUnreachable(probes_[link.tag].url);
    End(probes_[link.tag]);
  }
  void OnFrame(links::Link& link, const io::Frame& frame) override {
    Probe& probe = probes_[link.tag];
    const bool asked = probe.awaited_version != 0;
    if (frame.type == io::FrameType::kNodeState && !asked) return OnStatus(probe, frame);
    if (frame.type == io::FrameType::kRegistry && asked) OnRegistry(probe, frame);
  }

  void OnStatus(Probe& probe, const io::Frame& frame) {
    replica::NodeState status;
    if (!replica::DecodeNodeState(frame.payload, status)) status = {};
    sources_.SetStatus(probe.url, status);
    if (!status.ready || status.registry_version <= AwaitedVersion()) return End(probe);
    probe.awaited_version = status.registry_version;
    probe.link->Send(io::FrameType::kRegistryFollow, replica::EncodeRegistryFollow({}));
  }

  // The contents may be those of an earlier version, followed by the changes since.
  void OnRegistry(Probe& probe, const io::Frame& frame) {
    if (!probe.registry.Update(frame.payload)) return End(probe);
    if ((frame.flags & io::kFlagMore) != 0 || probe.registry.version() < probe.awaited_version)
      return;
    if (probe.registry.version() > version_) {
      version_ = probe.registry.version();
      sources_.SetNodes(probe.registry.nodes());
      if (!std::exchange(got_registry_, true)) deadline_ = turns_.loop().now() + kPatience;
    }
    End(probe);
  }

  void End(Probe& probe) {
    probe = {probe.url};
    turns_.Now();
  }

  SourceFinder& finder_;
  io::Turns turns_;
  SnapshotSources sources_;
  std::uint64_t version_;  // of the registry in `sources_`
  bool got_registry_ = false;
  Time deadline_;
  Time ended_at_ = kNever;
  std::deque<Probe> probes_;  // by Link::tag
};

SourceFinder::SourceFinder(io::Turns& turns, io::Transport& transport, Rng rng)
    : turns_(turns), transport_(transport), rng_(rng) {}

SourceFinder::~SourceFinder() = default;

const std::vector<api::Url>* SourceFinder::Find(const replica::Registry& registry,
                                                const SnapshotSources::Known& known) {
  const Time now = turns_.loop().now();
  if (search_ != nullptr) {
    if (search_->ended_at() == kNever) return nullptr;
    found_ = search_->Result();
    found_until_ = std::min(now + kSourcesReused, search_->ended_at() + kSourcesOutdated);
    search_.reset();
  }
  if (now < found_until_) return &found_;
  search_ = std::make_unique<Search>(*this, registry, known);
  return nullptr;
}

}  // namespace coppice::node
