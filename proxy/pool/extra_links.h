#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "common/links/backend.h"
#include "proxy/pool/dialer.h"
#include "proxy/routing/backend_table.h"

namespace coppice::proxy {

// ExtraLinks lets one proxy loop use several I/O loops of a learner (ADR 0018). A connection ends
// at one loop, so it opens more while costly reads keep all that it has loaded. They carry only
// costly reads. The learner keeps one row in the BackendTable, which describes its main connection.
//
// An extra link is never redialed. It outlives its main connection until its answers are complete.
// Thread: its loop's.
class ExtraLinks final : private links::Backend::Observer {
 public:
  // Owner hears what concerns the requests on any connection. It may send from within.
  class Owner {
   public:
    virtual ~Owner() = default;
    // A request was answered: there is room for another.
    virtual void OnRoom() = 0;
    virtual void OnLost(std::vector<links::Unanswered> left) = 0;
    // An update of the users and roles. `connection` is io::Connection::id().
    virtual void OnRules(std::uint64_t connection, std::string_view update) = 0;
    virtual void OnConnectionLost(std::uint64_t connection) = 0;
  };

  ExtraLinks(io::Loop& loop, io::Transport& transport, Owner& owner)
      : loop_(loop), transport_(transport), owner_(owner) {}

  // Returns the connection for a costly read: the one with the fewest in flight.
  links::Backend& Choose(const Dialer::Entry& main, const Backend& row);
  // Opens and closes links, and sets Backend::other_loop_busy. Call it every 100 ms.
  void Tick(const Dialer& dialer, BackendTable& table);
  // Visits the extra links of one main connection, or of all.
  void ForEach(std::optional<std::uint64_t> main,
               const std::function<void(links::Backend&)>& visit) const;

 private:
  struct Extra {
    std::unique_ptr<links::Backend> backend;
    std::uint64_t connection = 0;             // io::Connection::id(), once it is up
    std::optional<replica::NodeState> state;  // its loop's last report
    Time used_at = 0;                         // or dialed
    bool failed = false;  // it is down, or has reached another process or a loop that is in use
  };
  struct Learner {
    std::uint64_t boot_nonce = 0;
    std::uint32_t main_loop = 0;
    std::list<Extra> extras;
    std::size_t reads_max = 0;   // costly ones in flight at once, since the last tick
    std::uint32_t failures = 0;  // since the last pause
    Time paused_until = 0;
  };

  void OnUp(links::Backend& backend) override;
  void OnDown(links::Backend& backend, const Status& reason,
              std::vector<links::Unanswered> left) override;
  void OnNotProposed(links::Backend& backend, links::Unanswered request) override;
  void OnAnswered(links::Backend& /*backend*/, Micros /*latency*/) override { owner_.OnRoom(); }
  void OnFrame(links::Backend& backend, const io::Frame& frame) override;

  Extra& Find(const links::Backend& backend);
  bool Silent(const Extra& extra) const;
  bool Usable(const Extra& extra) const;
  void Prune(Learner& learner, bool orphaned);
  void Grow(Learner& learner, const Dialer::Entry& main, Backend& row);
  void Dial(Learner& learner, const Dialer::Entry& main);

  io::Loop& loop_;
  io::Transport& transport_;
  Owner& owner_;
  std::map<std::uint64_t, Learner> learners_;  // by main connection, which is its links' tag
};

}  // namespace coppice::proxy
