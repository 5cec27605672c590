#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/metrics.h"
#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/io/ticker.h"
#include "common/io/transport/transport.h"
#include "common/links/backend.h"
#include "common/links/lookout.h"
#include "common/replica/registry/registry.h"
#include "proxy/pool/backend_waits.h"
#include "proxy/pool/cluster_guard.h"
#include "proxy/pool/connection_plan.h"
#include "proxy/pool/dialer.h"
#include "proxy/pool/discovery.h"
#include "proxy/pool/extra_links.h"
#include "proxy/pool/watch_placement.h"
#include "proxy/routing/read_chooser.h"

namespace coppice::proxy {

// Pool keeps a proxy loop connected to the nodes of --upstream, to all registered voters and to the
// learners that the ConnectionPlan wants, and sends requests to them. It passes what each
// connection reports on to its parts:
//
// - Dialer owns one connection to each node, and ExtraLinks those to a learner's other loops.
// - ClusterGuard refuses nodes of other clusters, and links::Lookout detects a replacement.
// - Discovery follows the registry.
// - BackendTable ranks the backends, for the choosers of reads, writes and watches.
// - WatchPlacement finds the learner for a watched range, connected or not.
// - BackendWaits remembers what held the backends up, for the slow-request log.
//
// Thread: its loop's.
class Pool final : public links::Backend::Observer, private links::Lookout::Owner {
 public:
  // Who uses the connections. It may call the pool from within.
  class Owner : public ExtraLinks::Owner {
   public:
    // A backend came, went, or reports something else: what could not be routed may go now.
    virtual void OnChange() = 0;
    virtual void OnTick() = 0;  // every 100 ms, unless the ticker rests
    // Whether a request should leave `backend`, which does not serve, for another one.
    virtual bool ShouldLeave(const api::Replier& replier, const Backend& backend) const = 0;
    virtual bool auth_enabled() const { return false; }  // in the newest rules from a backend
  };

  using WatchHome = proxy::WatchHome;

  struct Options {
    std::vector<api::Url> upstreams;
    // Without a ready node of its own cluster for so long, it may have been replaced. Nodes of
    // another one are looked at ten times as often.
    Micros replaced_after = 10 * kSecond;
    // The cluster and history on which the proxy's pools agree. Null: this pool is the only one.
    std::shared_ptr<links::OwnLineage> lineage{};
    io::Transport* lookout_transport = nullptr;  // checks no lineage; null: the pool's own
    ConnectionPlanOptions connections;
    std::string zone{};  // --zone; empty: none
    Micros silence_max = BackendTable::kSilenceMax;
    metrics::Registry* metrics = nullptr;  // null: nothing is counted
    // Called when another cluster is at the upstreams' addresses. The pool stays with its own.
    std::function<void(const links::Replacement&)> on_replaced{};
    NodeId self{};
  };

  Pool(io::Loop& loop, io::Transport& transport, const Options& options, Rng rng, Owner& owner);

  void Start();
  void SetUpstreams(const std::vector<api::Url>& upstreams);  // before Follow
  // Once, after Start. The pool connects to nothing before it knows its cluster.
  void Follow(const links::Affiliation& cluster);
  void SetWatches(WatchEvents* watches) { watches_ = watches != nullptr ? watches : &no_watches_; }
  // Called when a backend asks for the status page's figures, with io::Connection::id().
  using OnFiguresRequest = std::function<void(std::uint64_t connection, std::string_view request)>;
  void SetOnFiguresRequest(OnFiguresRequest call) { on_figures_request_ = std::move(call); }

  io::Ticker& ticker() { return ticker_; }
  // Whether every backend serves, has no request, and cannot become silent during one rest.
  bool Calm() const;

  BackendTable& table() { return table_; }
  const BackendTable& table() const { return table_; }
  const BackendWaits& waits() const { return waits_; }
  ReadChooser& reads() { return reads_; }
  // Asks the chooser for that kind of request. `avoid` has just refused or lost it.
  std::optional<BackendId> Choose(const Want& want, std::optional<BackendId> avoid = {});
  // Before a turn's choices; returns the number of requests outstanding.
  std::size_t BeginTurn(Time now);
  // Chooses among the backend's connections, for Send.
  links::Backend& LinkFor(BackendId id, bool costly);
  void Send(BackendId id, links::Backend& link, const api::Request& request,
            std::unique_ptr<api::Replier> replier, bool costly);
  // Cancels the backend's unanswered requests that `which` selects, and gives them to OnLost.
  void Withdraw(BackendId id, const std::function<bool(const api::Replier&)>& which);
  // Ends what is past its deadline; true if there is more than was ended at once.
  bool Expire(Time now);
  // The backends from which large frames have arrived after `since`.
  std::vector<BackendId> SendingBulk(Time since) const;

  // WatchPlacement::Find; the learner is dialed if need be.
  WatchHome FindWatchHome(std::uint64_t range, std::optional<BackendId> avoid, bool served);
  std::size_t watch_place() const { return placement_.place(); }

  // Null if that one is not up.
  io::Connection* ConnectionOf(BackendId id) const { return dialer_.ConnectionOf(id); }
  io::Connection* FindConnection(std::uint64_t connection) const;
  std::optional<BackendId> FindBackend(std::uint64_t connection) const;

  // Of many proxies, it lists only this one and its namesake, unless NeedAllProxies returns true.
  const replica::Registry& registry() const { return discovery_.registry(); }
  // If this returns false, Owner::OnChange follows once they have arrived.
  bool NeedAllProxies() { return discovery_.NeedAllProxies(loop_.now(), dialer_); }
  void SetOwnName(std::string name) { discovery_.SetOwnName(std::move(name)); }  // before Follow
  std::size_t usable() const { return table_.Count(&Backend::usable); }
  bool HasLeader() const { return table_.First(&Backend::knows_leader).has_value(); }
  bool AnyMakesProgress() const;  // knows a leader, and is ready
  bool AnyReady() const;
  // Whether the pool has had the registry, and so can do without the nodes of --upstream.
  bool informed() const { return discovery_.informed(); }
  bool AnyHasData() const;  // for a serializable read
  // When a backend last had evidence of a leader; 0: never.
  Time leader_seen_at() const { return leader_seen_at_; }
  // Those raised by any member, a bit for each mvcc::AlarmType, as the node that has applied most
  // reports.
  std::uint32_t alarms() const;
  bool CommitStalled() const;                  // every ready backend says so
  bool diverged() const { return diverged_; }  // from the attached etcd, which is final
  std::uint64_t cluster_id() const { return guard_.cluster_id(); }  // 0 before the first connection
  Term term() const { return term_; }                               // the highest reported
  std::size_t up() const;
  std::size_t known() const { return dialer_.entries().size(); }

 private:
  using Entry = Dialer::Entry;

  void OnUp(links::Backend& backend) override;
  void OnDown(links::Backend& backend, const Status& reason,
              std::vector<links::Unanswered> left) override;
  void OnNotProposed(links::Backend& backend, links::Unanswered request) override;
  void OnAnswered(links::Backend& /*backend*/, Micros /*latency*/) override { owner_.OnRoom(); }
  void OnFrame(links::Backend& backend, const io::Frame& frame) override;

  void Tick(Micros lateness);
  // Dials what is wanted and not there; lets go of what is not wanted and down, or not used.
  void Reconcile();
  Addresses Wanted() const;
  void Dial(const Addresses& addresses);
  bool MayLetGo(const Entry& entry);
  void LetGo(const Address& address, Entry& entry);
  void Disconnected(Entry& entry);
  void OnNodeState(Entry& entry, const replica::NodeState& state);
  void UpdateTable(Time now);
  void UpdateRow(const Entry& entry, io::Connection& connection);
  void UpdatePlan();
  void UpdateStatus(const Entry& entry);
  void LeaveUnfit();
  void HeardLeader(Term term);
  void GiveUpDeposed();

  Time served_at() const override { return served_at_; }
  bool auth_enabled() const override { return owner_.auth_enabled(); }
  std::vector<links::Lookout::Place> Places() const override;
  bool OnReplaced(const links::Replacement& replacement) override;

  io::Loop& loop_;
  Owner& owner_;
  WatchEvents no_watches_;
  WatchEvents* watches_ = &no_watches_;
  const std::function<void(const links::Replacement&)> on_replaced_;
  Addresses upstreams_;
  BackendTable table_;
  ReadChooser reads_;
  BackendWaits waits_;
  const std::shared_ptr<links::OwnLineage> lineage_;
  ClusterGuard guard_;
  links::Lookout lookout_;
  Time served_at_ = 0;
  Discovery discovery_;
  ConnectionPlan plan_;
  Dialer dialer_;
  ExtraLinks extras_;
  WatchPlacement placement_;
  OnFiguresRequest on_figures_request_;
  metrics::Counter* watch_dials_ = nullptr;
  metrics::Counter* let_go_ = nullptr;
  Term term_;
  bool diverged_ = false;
  Time leader_seen_at_ = 0;
  Term leader_term_;  // the highest in which a voter has said that it leads
  io::Ticker ticker_{loop_, [this](Micros lateness) { Tick(lateness); }};
  bool reconcile_ = false;
};

}  // namespace coppice::proxy
