#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/api/watch/watch_header.h"
#include "common/base/shared_bytes.h"
#include "common/mvcc_types/watch_source.h"

namespace coppice::api {

class StrippedEvents;

// Where a session's responses go.
class WatchOut {
 public:
  virtual ~WatchOut() = default;
  virtual void Write(std::span<const std::string_view> pieces) = 0;  // one message, copied
  // One message of `total` bytes, which follow by AppendPart before anything else is written.
  virtual void BeginParts(std::size_t total) = 0;
  virtual void AppendPart(std::string_view part) = 0;
  virtual void AppendShared(const SharedBytes& part) { AppendPart(part.view()); }
  // The client asks for progress. True: the driver finds out the current revision, and then calls
  // WatchSession::OnProgressRequest.
  virtual bool ProbeRevision() { return false; }
  virtual std::size_t unsent_bytes() const = 0;
  virtual void WantPoll() = 0;   // call Poll before the turn ends
  virtual void WantDrained() {}  // call OnDrained in a later turn, although the stream has room
  // For accounting: these events are about to be written for a watch of `range`.
  virtual void Count(const mvcc::KeyRange& /*range*/, const mvcc::EncodedEvents& /*events*/) {}
};

// WatchWriter encodes the responses of one stream and keeps them in order. Revisions that a watch
// is given in one turn share a response, up to `unsent_bytes_max`. A larger revision is sent as the
// client takes it, and everything else waits until it is out.
//
// It raises the `floor` of the sink and of a watcher to what they were sent, and blocks the sink
// when too much is unsent. Pure. Thread: its session's.
class WatchWriter {
 public:
  struct Limits {  // see WatchSessionOptions
    std::size_t response_bytes_max = 0;
    std::size_t unsent_bytes_max = 0;
    std::size_t shared_bytes_min = 0;
    std::string_view key_namespace{};
    StrippedEvents* stripped = nullptr;
  };
  struct Response {
    std::int64_t watch_id = 0;
    bool created = false;
    bool canceled = false;
    Revision compact_revision = 0;
    std::string_view cancel_reason{};
  };

  // Keeps all references.
  WatchWriter(Limits limits, WatchHeader& header, WatchOut& out, mvcc::WatchSink& sink)
      : limits_(limits), header_(header), out_(out), sink_(sink) {}

  // `revision`: of its header.
  void Send(Revision revision, const Response& response);
  // `full_keys` loses its namespace here. If `more_follows`, the events may be held until Flush.
  void AddEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& full_keys, bool may_fragment,
                 bool more_follows);
  void Flush() {
    if (!gathered_.revisions.empty()) SendGathered();
  }
  void Forget(const mvcc::Watcher& watcher) {
    if (large_ && large_->watcher == &watcher) large_->watcher = nullptr;
  }
  void Block() { sink_.writable = false; }

  bool sends_large() const { return large_.has_value(); }
  // Sends more of the large revision. Returns true if it is out and the stream has room again.
  bool ContinueLarge();
  SharedBytes RestOfMessage() const;

 private:
  // Events of one watch that came in one turn: whole revisions, which share a response.
  struct Gathered {
    std::int64_t watch_id = 0;
    std::size_t bytes = 0;
    std::vector<mvcc::EncodedEventsPtr> revisions{};
  };
  // The events of a revision that are sent in more than one go.
  struct Large {
    std::int64_t watch_id = 0;
    mvcc::Watcher* watcher = nullptr;  // null: it is gone
    bool fragments = false;            // else parts of one message
    bool strips = false;               // the events have full keys, until a slice of them is sent
    mvcc::EncodedEventsPtr events{};
    std::size_t next = 0;  // what to send next: an event, or a byte of a part
  };

  void SendGathered();
  void SendEvents(std::int64_t watch_id, std::span<const mvcc::EncodedEventsPtr> revisions,
                  std::size_t bytes);
  void BeginLarge(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events, bool fragments,
                  bool strips);
  // These two return how many bytes of events they have sent.
  std::size_t SendPart(Large& large);
  std::size_t SendFragment(Large& large);
  SharedBytes SliceOf(const Large& large, std::size_t begin, std::size_t end) const;
  std::string_view HeaderOf(Revision revision);
  bool full() const { return out_.unsent_bytes() >= limits_.unsent_bytes_max; }

  const Limits limits_;
  WatchHeader& header_;
  WatchOut& out_;
  mvcc::WatchSink& sink_;
  Gathered gathered_;
  std::optional<Large> large_;
  std::vector<std::string> after_large_;  // responses that wait for its end
};

}  // namespace coppice::api
