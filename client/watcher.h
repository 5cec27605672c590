#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <stop_token>

#include "client/driver.h"
#include "client/stubs.h"
#include "client/types.h"

namespace coppice::client {

class Caches;

// One watch, over as many streams as it takes: events in revision order, each once and without a
// gap, those of one revision together, whatever becomes of connections and servers. Streams ask for
// a leader (`hasleader`), so that one which is cut off hands the watch over.
//
// Thread: Next by one at a time; Cancel by any. The client must outlive it.
class Watcher {
 public:
  // `caches` learn what the watch has delivered; null: the client has none.
  Watcher(Driver& driver, const etcdserverpb::WatchCreateRequest& create,
          const CallOptions& options, Micros dial_timeout, Caches* caches = nullptr);
  ~Watcher();  // cancels
  Watcher(const Watcher&) = delete;
  Watcher& operator=(const Watcher&) = delete;

  // Waits for the next response: first one with created() set, once: every event after its
  // header.revision() will come. Then events; without events, progress: all up to header.revision()
  // has come. False: the watch has ended. `out` has the server's cancel then, if there was one, and
  // status() says why.
  bool Next(etcdserverpb::WatchResponse& out);
  void Cancel();

  const Status& status() const { return status_; }
  // Not 0: what comes next is compacted, too large or damaged. Read the range, then watch again.
  Revision compact_revision() const { return compact_revision_; }
  bool reached() const { return reached_; }            // an endpoint was connected to
  bool login_failed() const { return login_failed_; }  // the last attempt got no token

 private:
  using Stream = grpc::ClientReaderWriter<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>;

  // Carries one effect out. True: `out` is what Next returns.
  bool Do(const Effect& effect, etcdserverpb::WatchResponse& out);
  void Open(const Send& send);
  void Close();  // the stream, without a word to the core
  void Read();
  bool Deliver(const WatchDeliver& deliver, etcdserverpb::WatchResponse& out);
  void RaiseFloors(const etcdserverpb::WatchResponse& response);

  Driver& driver_;
  Caches* const caches_;
  etcdserverpb::WatchRequest request_;
  const Micros dial_timeout_;
  Mailbox mailbox_;
  bool ended_ = false;
  bool reached_ = false;
  bool login_failed_ = false;
  Status status_;
  Revision compact_revision_ = 0;
  // The attempt that runs.
  Send attempt_;
  Token token_;
  std::unique_ptr<grpc::ClientContext> context_;
  std::unique_ptr<Stream> stream_;
  etcdserverpb::WatchResponse held_;  // the fragments not delivered, with the last response
  std::optional<std::stop_callback<std::function<void()>>> on_stop_;
};

}  // namespace coppice::client
