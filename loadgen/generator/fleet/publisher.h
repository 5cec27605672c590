#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "loadgen/generator/channel.h"
#include "loadgen/generator/fleet/fleet.h"

namespace coppice::loadgen {

// Publisher writes the fleet's configuration: each key once, and then key 0 at --rate. Only the
// process with agent 0 writes. Every process reads key 0, to learn what its agents must have seen.
// One request is in flight at a time, and a failed one is repeated. Thread: the loop's.
class Publisher final : public rpc::ClientConnection::Observer {
 public:
  explicit Publisher(Fleet& fleet);

  // Sends the next request if one is due.
  void Tick();
  // Whether a write other than those at --rate is still to be made.
  bool pending() const { return unwritten_ > 0 || groups_unwritten_ > 0; }
  void PublishNow();
  // Writes the key `note` in each group that has an agent of this process.
  void PublishToGroups();
  // The revision of the last such write in the agent's group, or 0.
  Revision NoteOf(std::size_t agent) const;

  // Starts a linearizable read of key 0, after any pending writes.
  void ReadLatest();
  // The revision of key 0's last change; nothing while the read is under way.
  std::optional<Revision> latest() const { return latest_; }

  void OnMessage(std::uint64_t tag, std::string_view message) override;
  void OnFinish(std::uint64_t tag, const Status& status) override;

 private:
  void Put(std::uint64_t tag, const std::string& key);

  Fleet& fleet_;
  const bool writes_;
  Options options_;  // the channel's
  Channel channel_;
  std::uint64_t unwritten_;      // the keys below this number
  std::vector<Revision> notes_;  // by group, from the first of this process on
  std::size_t groups_unwritten_ = 0;
  std::uint64_t read_ = 0;  // the tag of the latest read
  std::optional<Revision> latest_ = 0;
  Revision replied_ = 0;
  bool busy_ = false;
  Time retry_at_ = 0;
  Time next_put_ = 0;
};

}  // namespace coppice::loadgen
