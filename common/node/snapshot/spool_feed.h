#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/links/link.h"
#include "common/replica/replica_wire.h"

namespace coppice::node {

// SpoolFeed subscribes to the committed entries that follow a snapshot, with the log tail protocol.
// It tries its upstreams in turn, and stays with one for as long as that delivers. Unlike a
// learner's replica::TailSink, it sends no ReadIndex rounds to judge by. Thread: the core loop's.
class SpoolFeed final : private links::Link::Observer {
 public:
  struct Options {
    std::uint64_t cluster_id = 0;
    NodeId self;
    bool voters_only = false;      // a voter takes no entries from learners
    std::size_t window_bytes = 0;  // of entries that have arrived and are not released
  };
  struct Start {
    std::vector<api::Url> upstreams;  // best first; not empty
    Index index;                      // of the snapshot's last entry
    Term term;
  };

  // Wakes `turns` when something has happened.
  SpoolFeed(io::Turns& turns, io::Transport& transport, const Options& options, Start start,
            Rng rng);

  // Returns the entries that have arrived: in order, and each once.
  std::vector<EntryPtr> Step(Time now);
  Time NextDeadline() const { return next_at_; }
  // The owner no longer holds that many bytes of them.
  void Release(std::size_t bytes);
  // Every upstream has failed, and a voter among them has truncated the next entry.
  bool lost() const { return truncated_ && failures_ >= upstreams_.size(); }

 private:
  void OnUp(links::Link& /*link*/, io::Connection& /*connection*/) override { Heard(); }
  void OnFrame(links::Link& link, const io::Frame& frame) override;
  void OnPartialFrame(links::Link& /*link*/) override { Heard(); }
  void OnDown(links::Link& /*link*/, const Status& /*reason*/) override { Fail(); }
  void OnFailed(links::Link& /*link*/, const Status& /*reason*/) override { Fail(); }

  bool OnState(std::string_view payload);
  bool OnEntries(std::string_view payload);
  void OnBehind(std::string_view payload);
  void Heard();
  void Fail();

  io::Turns& turns_;
  io::Transport& transport_;
  const Options options_;
  Rng rng_;
  std::vector<api::Url> upstreams_;
  std::size_t current_ = 0;   // in upstreams_
  std::size_t failures_ = 0;  // since the last entry
  bool truncated_ = false;
  Index last_index_;
  Term last_term_;
  std::vector<EntryPtr> arrived_;
  std::size_t held_bytes_ = 0;

  Time next_at_ = 0;  // the link is given up or, without one, the next is dialed
  bool failed_ = false;
  bool subscribed_ = false;
  bool from_voter_ = false;
  std::unique_ptr<links::Link> link_;
};

}  // namespace coppice::node
