#pragma once

#include <memory>
#include <vector>

#include "common/io/loop.h"
#include "common/io/transport/transport.h"
#include "common/links/census.h"

namespace coppice::links {

// Survey asks several addresses at once which node is there, and what history it has. A name may
// lead to several nodes, so each of its IP addresses is asked, up to the limit of a dial.
// Destroying the survey ends the open questions. Thread: its loop's.
class Survey {
 public:
  struct Place {
    io::HostPort address;
    bool upstream = false;                   // it is in --upstream
    std::vector<io::HostPort> alternates{};  // the same node's other addresses
    NodeId registered{};                     // as in Sighting
  };
  // The observer must not destroy the survey within these calls.
  class Observer {
   public:
    virtual ~Observer() = default;
    virtual void OnProgress() = 0;  // a sighting has changed, or a question has ended
    // No IP address of the place has answered.
    virtual void OnUnreachable(const PeerAddress& address, const Status& reason) = 0;
  };

  // With `redial`, a question ends only when the node has sent its status, and names are looked
  // up again until then. `transport` checks no lineage; its Hello has io::kFeatureLineage and no
  // cluster ID.
  Survey(io::Loop& loop, io::Transport& transport, std::vector<Place> places, bool redial,
         Observer& observer);
  ~Survey();

  bool complete() const;
  std::vector<Sighting> sightings() const;  // at least one for each place

 private:
  class Question;
  class Inquiry;

  io::Loop& loop_;
  io::Transport& transport_;
  const bool redial_;
  Observer& observer_;
  std::vector<std::unique_ptr<Inquiry>> inquiries_;
};

}  // namespace coppice::links
