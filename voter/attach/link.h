#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/base/status.h"

// What the leader of an attached cluster sends to etcd, and what it gets back (ADR 0044).
namespace coppice::attach {

using CallId = std::uint64_t;
using LinkId = std::uint64_t;

struct Call {
  enum class Kind : std::uint8_t {
    kUnary,     // one request and a half-close; one response. Also used for a keep-alive.
    kStream,    // one request; each response is a Reply of its own
    kDownload,  // Maintenance.Snapshot; the last Reply has the file
    kScrape,    // HTTP GET of /metrics at `endpoint`; the last Reply has the text
  };
  CallId id = 0;
  Kind kind = Kind::kUnary;
  api::Method method = api::Method::kUnknown;
  std::string request{};
  std::string token{};
  std::size_t endpoint = 0;
  LinkId link = 0;
  bool needs_leader = true;  // sends `hasleader`
};

// SnapshotFile keeps a downloaded snapshot readable. Thread: any.
class SnapshotFile {
 public:
  virtual ~SnapshotFile() = default;
  virtual std::string_view bytes() const = 0;
};

struct Reply {
  CallId id = 0;
  bool last = true;  // the call has ended, with `status`
  Status status{};
  std::string message{};
  std::shared_ptr<const SnapshotFile> file{};
  std::uint64_t downloaded = 0;  // bytes so far; a download reports them in Replies before the last
  bool unsent = false;  // the connection is closing or closed, and etcd has not seen the call
  LinkId link = 0;      // set by the Driver; 0 for a job
};

// Link is one connection to one etcd member. It connects by itself and never reconnects: once it is
// lost, all calls end as Unavailable. Calls have no deadline.
// Destroying it cancels them all. Thread: the core loop's.
class Link {
 public:
  // Only queues the reply, so it may be called from within Start.
  using Sink = std::function<void(Reply)>;
  virtual ~Link() = default;
  virtual void Start(Call call) = 0;
  // Replies may still follow.
  virtual void Cancel(CallId id) = 0;
};

}  // namespace coppice::attach
