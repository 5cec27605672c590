#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "test/sim/attach/etcd_users.h"
#include "test/sim/attach/history.h"

namespace coppice::sim {

// ModelEtcd is the state of an etcd cluster, and its members' answers. It tells `history` of every
// change. Thread: the world's.
class ModelEtcd {
 public:
  // What a member has applied.
  struct Applied {
    std::uint64_t index = 0;
    Revision revision = 0;
    Revision compacted = 0;
    std::vector<std::int64_t> leases{};
    std::set<std::pair<NodeId, mvcc::AlarmType>> alarms{};
  };

  ModelEtcd(Fabric& fabric, TrueHistory& history, std::size_t members);

  // Answers any unary call, a keep-alive, or a snapshot with its file.
  StatusOr<std::string> Answer(std::size_t member, api::Method method, std::string_view request);
  // A keep-alive waits while its lease is due but not yet revoked.
  bool IsOverdue(std::int64_t lease) const;
  Applied AppliedAt(std::size_t member) const;
  // A response that has only its header.
  std::string Header(std::size_t member) const;
  const mvcc::testing::Model& model() const { return keys_->model(); }
  std::size_t members() const { return lags_.size(); }
  bool alarmed() const { return !alarms_.empty(); }

  const auth::Rules& rules() const { return *rules_; }
  void Administer(const auth::Change& change);
  Status CheckToken(api::Method method, std::string_view token);
  void EndLogins() { token_ += '+'; }

  // For `time`, the member applies only what a linearizable call makes it wait for.
  void Lag(std::size_t member, Micros time);
  // Writes a key that no client touches. It must be the first write.
  void PutCanary() { Apply(Canary("original")); }
  // Goes back to a random earlier state, as `etcdutl snapshot restore` does: with the same IDs and
  // a new log. A `disguised` restore keeps the log index, as --force-new-cluster does, and repeats
  // all writes. Only the canary gets another value.
  void Restore(bool disguised);

  std::function<void()> on_revision = [] {};
  bool skews_hashes = false;

 private:
  struct Lagging {
    Time until = 0;
    Applied applied;
  };

  static mvcc::Command Canary(std::string value) {
    return mvcc::PutOp{.key = "\1canary", .value = std::move(value)};
  }
  Time now() const { return fabric_.scheduler.now(); }
  Applied Newest() const;
  void CatchUp(std::size_t member) { lags_[member].applied = Newest(); }
  mvcc::CommandResult Apply(const mvcc::Command& command, bool expiry = false);
  void Tick();
  StatusOr<std::string> Write(std::size_t member, const mvcc::Command& command);
  StatusOr<std::string> Range(std::size_t member, std::string_view request);
  StatusOr<std::string> HashKv(std::size_t member, Revision revision);
  std::string Alarm(std::size_t member, std::string_view request);
  std::string Describe(std::size_t member, api::Method method);
  std::string Lease(std::size_t member, std::int64_t id, bool renew);
  std::string Snapshot();

  Fabric& fabric_;
  TrueHistory& history_;
  Rng rng_;
  std::unique_ptr<Keyspace> keys_ = std::make_unique<Keyspace>();
  std::vector<std::string> log_;            // the commands that took effect
  std::uint64_t index_ = 10'000;            // applied; no run makes up for this after a restore
  std::vector<Lagging> lags_;               // by member
  std::map<std::int64_t, Time> deadlines_;  // of leases
  std::set<std::pair<NodeId, mvcc::AlarmType>> alarms_;
  auth::RulesPtr rules_ = std::make_shared<const auth::Rules>();
  std::string token_ = "token";  // of all logins
};

}  // namespace coppice::sim
