#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/io/timer.h"
#include "common/io/transport/transport.h"
#include "common/links/backend.h"
#include "common/node/requests/detour.h"
#include "common/node/requests/forwarder.h"
#include "common/node/requests/pending_writes.h"

namespace coppice::node {

// Sends an io loop's writes to the leader over a connection of its own, and holds those that find
// it unknown or not reached yet until their deadline. A write that left and whose connection was
// lost fails as Unavailable: its outcome is unknown, so it is not sent twice. So does one at a
// leader that has fallen silent, once another leads.
//
// While the leader is unknown, unreachable or silent, requests take a Detour. A voter offers that
// only to its own clients, so requests do not circle between voters. Thread: its io loop's.
class LeaderForwarder final : public Forwarder, public links::Backend::Observer {
 public:
  // `on_down` is told since when the connection to the leader is down, and kNever when that ends.
  LeaderForwarder(io::Loop& loop, io::Transport& transport, Rng rng,
                  std::function<void(Time)> on_down);

  void ToLeader(const api::Request& request, std::unique_ptr<api::Replier> replier) override;
  bool FindDetour(std::uint8_t hops) override;
  bool has_detour() const { return detour_.usable(); }
  void FactsChanged(const FactsPtr& facts) override;
  // Peer addresses to send to while the leader's is not known (a learner's upstreams: they
  // forward).
  void SetFallback(std::vector<api::Url> addresses) { fallback_ = std::move(addresses); }

  void OnUp(links::Backend& backend) override;
  void OnDown(links::Backend& backend, const Status& reason,
              std::vector<links::Unanswered> left) override;
  void OnNotProposed(links::Backend& backend, links::Unanswered request) override;
  void OnFrame(links::Backend& backend, const io::Frame& frame) override;

 private:
  bool LeaderAddress(api::Url& out) const;
  void Connect();
  Micros NextFallbackPause(const links::Link::Options& options);
  bool ReachesLeader() const;
  bool MayDetour(std::uint8_t hops) const;
  links::Backend* RouteFor(std::uint8_t hops) const;  // null: the request waits
  void MaintainDetour();
  void RequeueKeepAlives(links::Backend& from);
  void SetDown(bool down);
  bool SendWaiting();
  bool Expire(Time now);
  void Tick();
  void TickAt(Time when);
  void GiveUpSilent();

  // An earlier leader's or detour's, until it has answered what it was sent.
  struct Retired {
    std::unique_ptr<links::Backend> backend;
    Time deposed_at = kNever;  // kNever for a detour
  };

  io::Loop& loop_;
  io::Timer timer_{loop_};
  io::Transport& transport_;
  Rng rng_;
  const std::function<void(Time)> on_down_;
  bool down_ = false;
  FactsPtr facts_;
  std::vector<api::Url> fallback_;
  std::size_t next_fallback_ = 0;
  std::size_t fallbacks_tried_ = 0;  // since a connection last held
  Time up_since_ = kNever;
  api::Url address_;
  bool by_fallback_ = false;  // address_ is one, as the leader's was not known
  std::unique_ptr<links::Backend> backend_;
  Detour detour_{loop_, transport_, *this};
  Time asked_at_ = 0;  // when a request last needed the leader
  Time unreached_since_ = kNever;
  std::vector<Retired> retired_;
  ParkedRequests<links::Unanswered> waiting_;
  Time tick_at_ = 0;
};

}  // namespace coppice::node
