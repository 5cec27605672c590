#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "client/cache_contents.h"
#include "client/cache_listing.h"
#include "client/cache_types.h"
#include "client/endpoints.h"
#include "client/key_span.h"
#include "common/base/rng.h"

namespace coppice::client {

struct CacheCoreOptions {
  std::string prefix{};
  Micros max_age = kSecond;  // positive
  std::size_t bytes_max = 0;
  std::size_t endpoints = 1;  // at least one
  Prefer prefer = Prefer::kLeastBusy;
  // Of a range, and of the watch's creation. A stream that brings no proof for twice as long is
  // given up. It grows while failures continue.
  Micros attempt_timeout = 3 * kSecond;
  PageOptions pages{};
};

// CacheRead is a read within a cache's prefix.
struct CacheRead {
  const etcdserverpb::RangeRequest& request;
  Micros bound = 0;          // from CacheBoundOf
  const Metadata& metadata;  // may have a minimum revision
  Revision floor = 0;        // the cache's when the read began
};

struct CacheHit {
  etcdserverpb::RangeResponse reply{};
  Micros staleness = 0;
  Revision last_change = 0;  // what the session learns from it
};

// CacheCore holds the keys of one prefix, and keeps proving how fresh they are (ADR 0072).
//
//   kPaused -> kOpening -> kListing -> kFollowing    any failure -> kPaused
//                       -> kFollowing, if the stream names the history that the last one did
//
// A proof notes the time t, reads the cluster's revision with a bound b, and waits until the watch
// has reached that revision. The cache then has every write that was acknowledged before t - b.
// The watch's creation and the list are linearizable, and so a proof too. Ranges go to the stream's
// endpoint, so that one node vouches for both revisions.
//
// Pure: no I/O, clock, thread or randomness of its own. The driver carries out the effects, gives
// the time, and puts in Timer when NextDeadline has come, which is at once for a new core.
//
// Invariants, checked in the simulator: the contents are those of the store at one revision, a read
// meets its bound, and none is served below the floor.
class CacheCore {
 public:
  CacheCore(const CacheCoreOptions& options, Rng rng);

  // Appends effects to `out`; cannot fail.
  void Step(Time now, CacheInput input, CacheEffects& out);
  Time NextDeadline() const;

  // Returns nothing unless it can prove the read's bound, and has its floor and minimum revision.
  std::optional<CacheHit> Read(Time now, const CacheRead& read) const;
  // Returns until when a read that has missed should wait for the watch to reach its floor, or 0.
  // A server's answer would raise the floor again, so under steady writes every read would miss.
  Time CatchUpDeadline(Time now, const CacheRead& read) const;

  KeySpan keys() const { return SpanOf(range_); }
  bool loaded() const { return loaded_.has_value(); }
  // Whether it is empty because of its limit, or because the server has refused it.
  bool refused() const { return refused_; }
  Revision floor() const { return floor_; }
  CacheStats Stats(Time now) const;  // without hits and misses

 private:
  enum class Stage : std::uint8_t { kPaused, kOpening, kListing, kFollowing };
  struct Loaded {
    CacheContents contents;
    etcdserverpb::ResponseHeader header;  // its revision is that of the contents
    Revision last_change = 0;             // of the last event, or else of the list
    Time fresh_as_of = 0;                 // it has all writes acknowledged before this
    std::string history;                  // from which a watch may continue it; empty: none
  };
  struct Proof {
    Time begun = 0;
    Revision min_revision = 0;  // the cache's when the proof began
    Revision revision = 0;      // to reach; 0: the range is not answered
  };

  void On(StreamReceived& received);
  void On(StreamEnded& ended);
  void On(RangeEnded& ended);
  void On(RaiseFloor& raise);
  void On(Timer& timer);

  void Open();
  void OnCreated(const etcdserverpb::ResponseHeader& header, std::string history);
  void OnCanceled(const etcdserverpb::WatchResponse& response);
  void OnEvents(etcdserverpb::WatchResponse& response);
  void OnProgress(Revision revision);
  void Apply(std::vector<mvccpb::Event> events);
  void Advance(Revision revision);

  void SendNextRange();
  CallOptions OptionsOf(ReadMode mode) const;
  void OnRangeFailed(const Status& status);
  void OnPage(etcdserverpb::RangeResponse page);
  void FinishList(etcdserverpb::ResponseHeader header);
  void FinishProof();
  void AwaitNextProof();
  void AskForProgress();

  Status CheckCluster(const etcdserverpb::ResponseHeader& header, Revision min_revision) const;
  void CheckLimit();
  // Gives up the stream and its endpoint, and the contents too if the error voids them.
  void Fail(const Status& status);
  void Empty();
  void Pause(Micros pause);
  Micros ListDelay();
  Micros Patience() const;

  const CacheCoreOptions options_;
  const PrefixRange range_;
  const Micros max_age_;
  Rng rng_;

  std::optional<Loaded> loaded_;
  Revision floor_ = 0;
  bool unchecked_write_ = false;  // the client has written since the stream was lost
  std::uint64_t lists_ = 0;
  Status error_;
  bool refused_ = false;
  // Since the last proof that a watch has completed.
  std::uint32_t failures_ = 0;
  std::uint32_t lists_begun_ = 0;

  Stage stage_ = Stage::kPaused;
  Time stage_due_ = 0;  // the pause ends, or the stream is given up
  std::size_t endpoint_ = 0;
  CacheCallId last_id_ = 0;
  CacheCallId stream_id_ = 0;  // 0: none runs
  std::string stream_history_;
  std::uint64_t stream_cluster_ = 0;
  CacheCallId range_id_ = 0;  // 0: none runs
  Time range_due_ = kNever;
  std::uint32_t range_failures_ = 0;
  std::optional<CacheListing> listing_;  // in kListing
  Proof proof_;                          // the newest, also of a list
  Revision progress_wanted_ = 0;
  std::uint32_t progress_requests_ = 0;  // for progress_wanted_
  Time progress_since_ = 0;              // of the first of them
  Time progress_due_ = kNever;
  Micros round_trip_ = 0;  // of the last proof's range

  // Of the Step that runs.
  Time now_ = 0;
  CacheEffects* out_ = nullptr;
};

}  // namespace coppice::client
