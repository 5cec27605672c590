#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/links/link.h"
#include "common/node/core/log.h"
#include "common/replica/registry/registry.h"
#include "common/replica/replica_wire.h"
#include "common/replica/tail/tail_sink.h"
#include "learner/heartbeat_link.h"

namespace coppice::learner {

// LogTail is a learner's log: it follows the log of a voter or of another learner, and sends read
// rounds there. It has the connections; replica::TailSink chooses among the upstreams.
// Thread: the core loop's.
class LogTail final : public node::Log, public links::Link::Observer {
 public:
  struct Options {
    replica::TailSinkConfig sink;
    std::vector<api::Url> upstreams;  // of --upstream; others are found in the registry
    std::size_t relay_fan_out = replica::kRelayFanOut;
    std::string data_dir;
    // How this learner is registered, without its addresses and its upstream.
    replica::Registration own;
    std::vector<api::Url> advertise_client_urls, listen_client_urls;
    std::vector<api::Url> advertise_peer_urls, listen_peer_urls;
    std::vector<api::Url> listen_metrics_urls;
    std::function<void(std::span<const EntryPtr>, const mvcc::ApplyOutput&)> on_applied;  // or null
  };

  // `turns` are those of whoever steps it.
  LogTail(io::Turns& turns, io::Transport& transport, const replica::Registry& registry,
          const Options& options, Rng rng);

  // The state at the start is that of (index, term).
  void Start(Index index, Term term);
  void Stop() {
    links_.clear();
    heartbeats_.reset();
  }
  void SetUpstreams(std::vector<api::Url> upstreams);  // in place of Options::upstreams
  const replica::TailSink& sink() const { return sink_; }
  // When a read round was last confirmed, and so the leader heard of; 0: never.
  Time heard_at() const { return heard_at_; }
  // When an upstream of the same cluster last turned out to have another history; 0: never. This
  // happens when a backup was restored twice, or the cluster began anew with the same flags.
  Time other_history_at() const { return other_history_at_; }

  void Step(Time now, Input input, Output& output) override;
  bool HasWork() const override { return !arrived_.empty(); }
  Time NextDeadline() const override { return sink_.NextDeadline(); }
  Standing standing() const override;
  Takes TakesState(Index index, Term term) const override;
  void StateTaken(Index index, Term term) override;
  void SkippedTo(Index index) override;
  void Resize(const MemoryPlan& plan) override;
  std::vector<api::Url> Neighbors() const override { return options_.upstreams; }
  bool HasWay() const override { return current_ != 0 || heartbeats_up_; }
  std::string UpstreamAddress() const override;
  replica::Registration Own() const override;
  void Applied(std::span<const EntryPtr> entries, mvcc::ApplyOutput& out) override;

 private:
  struct Reply {  // to a read round
    std::uint64_t link = 0;
    replica::ReadRoundReply message;
  };
  struct LeaseMessage {
    std::uint64_t link = 0;
    replica::ToHolder message;
  };
  using Arrived = std::variant<replica::TailSink::Input, Reply, LeaseMessage>;
  struct SentRound {
    std::uint64_t id = 0;
    Index last_index;  // that this learner had then
  };

  void OnUp(links::Link& link, io::Connection& connection) override;
  void OnFrame(links::Link& link, const io::Frame& frame) override;
  void OnPartialFrame(links::Link& link) override;
  void OnDown(links::Link& link, const Status& reason) override;
  void OnFailed(links::Link& link, const Status& reason) override;

  void Arrive(Arrived arrived);
  bool Decode(std::uint64_t link, const io::Frame& frame);
  void Take(Time now, const replica::TailSink::Input& input, Output& output);
  void TakeReply(Time now, const replica::ReadRoundReply& reply, Output& output);
  void ChangeUpstream(std::uint64_t link, Output& output);
  void StepHeartbeats(const replica::RenewBundle& renewals, Output& output);
  void TellCandidates(Time now, Output& output);
  void Connect(const replica::TailSink::Connect& connect);
  void Send(std::uint64_t link, io::FrameType type, std::string_view payload);

  io::Turns& turns_;
  io::Transport& transport_;
  const replica::Registry& registry_;
  Options options_;
  Rng rng_;
  replica::TailSink sink_;
  replica::TailSink::Output out_;  // empty between steps
  std::vector<Arrived> arrived_;
  std::map<std::uint64_t, std::unique_ptr<links::Link>> links_;
  std::uint64_t current_ = 0;                // the upstream's link; 0: none
  std::deque<SentRound> sent_rounds_;        // there
  bool commit_stalled_ = false;              // by the last ReadRoundReply
  bool failing_ = false;                     // Input::failing
  std::optional<HeartbeatLink> heartbeats_;  // while the sink wants a snapshot
  bool heartbeats_up_ = false;
  Time heard_at_ = 0;
  Time other_history_at_ = 0;
  std::pair<NodeId, Term> told_leader_;                // to subscribers
  std::optional<std::uint64_t> told_backend_changes_;  // the registry's, when the sink got it
  // By which the upstream reaches this machine; a wildcard is told as it.
  std::string local_host_ = "127.0.0.1";
  std::string complaint_;  // why the last dial failed, if none has succeeded since
};

}  // namespace coppice::learner
