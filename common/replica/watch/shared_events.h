#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "common/mvcc/store.h"
#include "common/mvcc_types/watch_source.h"

namespace coppice::replica {

// SharedEvents encodes the events of a revision for groups of watchers. Groups that get the same
// events share one encoding, whatever their ranges: 10,000 ranges around one key cost no more than
// one. Pure. Thread: the owner's.
class SharedEvents {
 public:
  struct Encoded final : mvcc::EncodedEvents {
    // Incomplete: there was no room for all of them, or a predecessor's value is not in memory.
    bool cut = false;
    bool oversized = false;             // cut, and would be even without other groups
    mvcc::EncodedEventsPtr original{};  // an equal encoding that is sent instead

   private:
    friend class SharedEvents;
    std::uint32_t groups_ = 0;  // that share it
    // While an event is added: how many of them get it, without and with the value before it, and
    // what those share from then on.
    std::array<std::uint32_t, 2> getting_{};
    std::array<std::shared_ptr<Encoded>, 2> next_{};
  };
  using Ptr = std::shared_ptr<Encoded>;
  // Of a group: what it gets of the revision. Null before its first event, and after it was taken.
  struct Place {
    Ptr* events;
    bool prev_kv;
  };

  // `bytes_max`: of one encoding. Those between two calls of Clear may take half as much again.
  explicit SharedEvents(std::size_t bytes_max);
  void set_bytes_max(std::size_t bytes_max) { bytes_max_ = bytes_max; }  // between revisions

  // Adds `event` to each of `places`. Returns how many bytes that took.
  std::size_t Add(const mvcc::Event& event, Revision revision, std::span<const Place> places);
  // The next event is another revision's.
  void Clear() {
    bytes_ = 0;
    stopped_ = false;
  }
  // Until Clear, an encoding that gets another event is cut.
  void Stop() { stopped_ = true; }
  bool stopped() const { return stopped_; }
  std::size_t bytes() const { return bytes_; }
  std::uint64_t encoded() const { return encoded_; }  // events so far

 private:
  std::size_t Extend(const Ptr& from, bool prev, const mvcc::Event& event, Revision revision);

  std::size_t bytes_max_;
  const Ptr none_;            // the beginning of all
  std::vector<Ptr> changed_;  // during Add
  std::size_t bytes_ = 0;
  bool stopped_ = false;
  std::uint64_t encoded_ = 0;
};

}  // namespace coppice::replica
