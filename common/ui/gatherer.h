#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/io/loop.h"
#include "common/io/timer.h"
#include "common/io/transport/transport.h"
#include "common/links/link.h"
#include "common/ui/capacity.h"
#include "common/ui/report.h"
#include "common/ui/sampler.h"

namespace coppice::ui {

// How to dial the peer port of `node`. Empty if it has no peer URL.
std::optional<links::Link::Options> PeerLinkOptions(const replica::Registration& node);

// The result of one poll. Its JSON is that of a ClusterReport.
struct Round {
  std::string json;        // has no keys, namespaces, users or client addresses
  std::string named_json;  // for root, if that would differ: it names namespaces
  ClusterUsage usage;

  const std::string& Json(bool with_names) const {
    return with_names && !named_json.empty() ? named_json : json;
  }
};

// Gatherer polls the cluster for the status page, coppicectl and metrics. A request starts a round,
// unless the last one is recent: every voter and learner is asked for its figures over a peer
// connection, and two voters also for those of the proxies. All requests share the round's report.
// The connections close when requests stop, and nothing runs until the next one. Thread: its
// loop's.
class Gatherer final : private links::Link::Observer {
 public:
  static constexpr Micros kRoundInterval = 800 * kMillisecond;
  static constexpr Micros kRoundTimeout = 400 * kMillisecond;
  // Short enough for late answers, and relayed ones, to be fresh in the next round.
  static constexpr Micros kBackgroundInterval = 1800 * kMillisecond;
  static constexpr Micros kIdleAfter = 10 * kSecond;
  static constexpr std::size_t kLinksMax = 256;

  using RoundPtr = std::shared_ptr<const Round>;
  using Done = std::function<void(RoundPtr round)>;

  // `applied` is for Report::SetApplied.
  Gatherer(io::Loop& loop, io::Transport& transport, Sampler& sampler,
           std::function<Roster()> roster, std::function<Index()> applied);

  // Calls `done` within kRoundTimeout, perhaps at once. The caller limits how many calls wait.
  void Get(Done done);
  // The same without the cost of a Round. Only the latest call waits.
  using OnSummary = std::function<void(const Capacity& capacity, std::size_t overlaps)>;
  void GetSummary(OnSummary done);

 private:
  struct Peer {
    std::vector<std::string> urls;
    bool voter = false;
    std::unique_ptr<links::Link> link;  // null: it has no peer URL
    Time down_since = kNever;
    bool warned = false;  // since then

    bool Answers() const;  // it is connected
  };

  void OnUp(links::Link& link, io::Connection& connection) override;
  void OnFrame(links::Link& link, const io::Frame& frame) override;
  void OnDown(links::Link& link, const Status& reason) override { OnFailed(link, reason); }
  void OnFailed(links::Link& link, const Status& reason) override;

  void WarnIfUnreachable(NodeId id, const Status& reason);
  void NoticeStall();
  void ScheduleTick();
  void BeginRound();
  void UpdatePeers();
  Peer Dial(const replica::Registration& node);
  bool CanHearProxies() const;
  void SkipProxies();
  void AskAll(bool relays_only);
  void AskAgain();
  void Ask(const Peer& peer);
  void OnSample(Sample sample);
  void StopAwaiting(NodeId node);
  void EndRound();
  Round MakeRound(NodeViews views, const NamespaceOverlaps& overlaps) const;
  void Sleep();

  io::Loop& loop_;
  io::Transport& transport_;
  Sampler& sampler_;
  const std::function<Roster()> roster_;
  const std::function<Index()> applied_;
  Report report_;
  NamespaceLists namespaces_;
  std::map<NodeId, Peer> peers_;
  RoundPtr last_;  // null while idle, or if nobody asked for the last round's
  std::uint64_t round_ = 0;
  Time round_at_ = 0;
  int relays_wanted_ = 0;  // voters that this round may still ask for the proxies
  std::set<NodeId> awaited_;
  std::vector<Done> waiting_;
  OnSummary on_summary_;
  io::Timer round_timer_{loop_};  // set while a round is open
  io::Timer idle_timer_{loop_};
  Time due_ = kNever;     // when one of those timers runs at the latest
  bool stalled_ = false;  // since the last round began
};

}  // namespace coppice::ui
