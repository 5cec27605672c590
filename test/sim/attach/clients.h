#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <string_view>

#include "test/sim/attach/etcd.h"
#include "test/sim/attach/history.h"
#include "test/sim/clients/requests.h"
#include "test/sim/ports.h"

namespace coppice::sim {

// Whether a client has to log in again after this error.
bool EndsLogin(const Status& status);

// AttachClients write to etcd directly, and read, write, watch and hold leases through random
// nodes of the cluster. They check each answer against the true history as it arrives.
// They are root if etcd has authentication. The world's index is the cluster's number.
// Thread: the world's.
class AttachClients {
 public:
  using Done = std::function<void(const Status& status, std::string_view response)>;

  AttachClients(Fabric& fabric, ClientWorld& world, ModelEtcd& etcd, TrueHistory& history);
  ~AttachClients();

  void Start(Micros pause);  // the mean time between requests
  void Stop() { stopped_ = true; }
  void WriteDirectly(std::int64_t count);
  void StopDirectWrites() { direct_ = false; }  // etcd goes on compacting
  // From now on no write, linearizable read or watch may fail for want of a node.
  void ExpectSuccess() { healthy_since_ = now(); }

  void Ask(int endpoint, api::Method method, std::string request, Done done,
           CallOptions options = {});
  // What is still awaited after Stop; empty if nothing is.
  std::string Unsettled() const;
  std::uint64_t succeeded() const { return succeeded_; }
  // Whether a linearizable read and a keep-alive have succeeded that were sent after `time`.
  bool ServedSince(Time time) const { return read_at_ > time && renewed_at_ > time; }
  int AnyEndpoint() { return static_cast<int>(rng_.Below(world_.endpoints().size())); }
  void Every(Micros pause, std::function<void()> act);  // until Stop

  // Requests wait longer.
  bool patient = false;
  bool may_require_leader = true;  // for reads

 private:
  struct Pending;
  struct Watcher;

  Time now() const { return world_.TrueNow(); }
  Known known() const { return {.highest = history_.model().revision()}; }
  int other_cluster() const { return TrueHistory::kRival - world_.index(); }
  void LogIn();
  void Request();
  void Write(api::Method method, const std::string& request, Done done = nullptr);
  void Read(api::Method method, Drawn drawn);
  void CheckRead(const OpRecord& read, Revision compacted, const Status& status,
                 std::string_view response);
  void Failed(std::string_view what, Time sent, const Status& status);
  void Grant();
  void Renew(std::int64_t lease);

  Fabric& fabric_;
  ClientWorld& world_;
  ModelEtcd& etcd_;
  TrueHistory& history_;
  Rng& rng_;
  RequestDraw draw_;
  std::list<Pending> pending_;
  std::list<Watcher> watchers_;
  std::int64_t last_lease_ = world_.index() * std::int64_t{1'000'000};
  std::string token_;
  Time read_at_ = 0;
  Time renewed_at_ = 0;
  std::uint64_t succeeded_ = 0;
  Time healthy_since_ = kNever;
  bool direct_ = true;
  bool stopped_ = false;
};

}  // namespace coppice::sim
