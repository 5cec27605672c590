#pragma once

#include <cstddef>
#include <functional>
#include <list>
#include <memory>
#include <vector>

#include "test/sim/attach/etcd.h"
#include "voter/attach/link.h"

namespace coppice::sim {

// EtcdPorts puts each member of a ModelEtcd on a host of the simulated network, and connects voters
// to them. Calls take random times, so they overtake each other, and they take effect even if their
// connection is lost meanwhile. Thread: the world's. It outlives the links.
class EtcdPorts {
 public:
  // How the members misbehave. The world changes it at any time.
  struct Trouble {
    Micros delay_max = 500;  // of a call, before and again after it takes effect
    Micros slowness = 0;     // is added to both
    Time slow_until = 0;     // till then, some calls take seconds
    bool synced = false;     // watchers keep up, so no compaction cancels them
    Time watches_wait_until = 0;
    double slow_renewals = 0;    // the share of keep-alives whose answer takes seconds
    bool skip_revision = false;  // the next watch to send one leaves it out
  };

  EtcdPorts(Fabric& fabric, ModelEtcd& etcd, TrueHistory& history);
  ~EtcdPorts();

  std::unique_ptr<attach::Link> Connect(LoopSlot& slot, std::size_t member,
                                        attach::Link::Sink sink);
  const std::vector<HostId>& hosts() const { return hosts_; }
  // Resets all connections. `restart`: calls that have not taken effect never do.
  void Reset(bool restart);

  Trouble trouble;
  std::function<void(const attach::Call&)> on_call;  // as it arrives

 private:
  class Dialed;
  class Accepted;

  Fabric& fabric_;
  ModelEtcd& etcd_;
  TrueHistory& history_;
  Rng rng_;
  std::vector<HostId> hosts_;
  std::list<Accepted> accepted_;  // kept to the end of the run, as tasks point to them
};

}  // namespace coppice::sim
