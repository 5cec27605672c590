#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/links/lookout.h"
#include "common/node/requests/tuning.h"
#include "common/node/store_tier.h"
#include "common/process/srv_peers.h"
#include "learner/archive/archiver.h"
#include "learner/identity_file.h"
#include "learner/kept_store_monitor.h"
#include "learner/kept_stores.h"
#include "learner/log_tail.h"

namespace coppice::learner {

struct LearnerOptions {
  process::CommonFlags flags;
  std::string data_dir;
  std::vector<api::Url> listen_peer_urls;
  std::vector<api::Url> advertise_peer_urls;
  std::vector<api::Url> upstream;
  process::SrvRecords srv;        // used if there is no upstream
  process::LookAgain look_again;  // set if the upstreams come from `srv`
  std::int64_t relay_fan_out = replica::kRelayFanOut;
  Micros ready_max_staleness = 5 * kSecond;
  Micros election_timeout = kSecond;      // the voters'
  std::string store_compression = "lz4";  // mvcc::CompressionNamed
  bool delete_kept_stores_when_full = false;
  ArchiveOptions archive;
  node::Tuning tuning;
  // Called within Learner::Open with the reason why a new learner cannot choose its cluster yet.
  std::function<void(const std::string&)> on_undecided;
};

// A read learner: tails the committed log of a voter or another learner into a store of its own,
// serves reads and watches from it, and relays the log to learners below.
//
// Where another cluster has taken the place of its own (Lookout), nothing of what it has is true
// any more: it ends its clients' watches, stops, and sets its store aside. Another Learner is to be
// made in the same process, which begins as an empty one of the new cluster, with the same id.
// An archiving learner does the same, but stays with its cluster, if its store is corrupt.
// Thread: built on main's, then the core loop's.
class Learner final : private links::Lookout::Owner {
 public:
  // Opens the data directory, asks the upstreams for the cluster's id if it is new (that blocks),
  // binds the peer addresses. Errors say what is wrong and what to do. `host` and the disk outlive
  // the learner.
  static StatusOr<std::unique_ptr<Learner>> Open(const LearnerOptions& options, process::Host& host,
                                                 process::Storage storage);
  ~Learner() override;

  // Binds the addresses for clients and metrics.
  Status ListenForClients() { return tier_->ListenForClients(); }
  Status Run();  // until a signal, or until the cluster was replaced
  bool replaced() const { return replaced_by_.has_value(); }
  // After Run: whether another Learner is to be made.
  bool reopens() const { return replaced() || (drops_store_ ? !stopping_ : tier_->reopens()); }
  links::Replacement replacement() const { return replaced_by_.value_or(links::Replacement()); }
  // What Run is made of, for an owner that turns the loops itself: begins the work on the core
  // loop; on that loop, ends it in order until every loop is stopped; and then saves what is
  // applied.
  void Start();
  void Shutdown();
  Status Finish();

  process::Runtime& runtime() { return runtime_; }
  node::StoreTier& tier() { return *tier_; }
  const LogTail& tail() const { return *tail_; }

 private:
  Learner(const LearnerOptions& options, process::Host& host, process::Storage storage);
  Status Init();
  Status FindIdentity();
  StatusOr<std::unique_ptr<mvcc::Store>> OpenStore();
  StatusOr<std::unique_ptr<mvcc::Store>> OpenSoundStore();
  void OnCorruptStore();
  void Wire(std::unique_ptr<mvcc::Store> store);
  void FollowSrvRecords();
  LogTail::Options TailOptions() const;
  io::Hello OwnHello() const;
  io::TransportOptions SurveyTransport() const;

  Time served_at() const override { return tail_->heard_at(); }
  bool auth_enabled() const override { return auth::IsEnabled(tier_->core().rules()); }
  void OnConfirmed() override;
  Time log_differed_at() const override { return tail_->other_history_at(); }
  std::vector<links::Lookout::Place> Places() const override;
  bool OnReplaced(const links::Replacement& replacement) override;
  Status LetGoOfState(bool keep);

  const LearnerOptions options_;
  std::vector<api::Url> upstream_ = options_.upstream;  // changes with the SRV records
  const process::Storage storage_;
  process::Runtime runtime_;
  std::unique_ptr<io::File> lock_;
  Identity identity_;
  links::Affiliation affiliation_;
  process::StorePlace place_;
  const std::unique_ptr<process::RulesFloor> floor_;
  const std::unique_ptr<process::ServedMark> mark_;
  std::uint64_t boot_nonce_ = 0;
  std::int64_t boot_time_ = 0;
  std::unique_ptr<node::StoreTier> tier_;
  std::unique_ptr<Archiver> archiver_;  // null without an archive
  std::unique_ptr<LogTail> tail_;
  std::unique_ptr<io::Transport> lookout_transport_;
  std::unique_ptr<links::Lookout> lookout_;
  const KeptStores kept_stores_{storage_, options_.data_dir};
  std::unique_ptr<KeptStoreMonitor> kept_monitor_;
  bool stopping_ = false;
  bool drops_store_ = false;  // because it is corrupt
  std::optional<links::Replacement> replaced_by_;
};

}  // namespace coppice::learner
