#include "client/election.h"

#include <algorithm>
#include <utility>

#include "client/contender.h"
#include "client/rpc_calls.h"

namespace coppice::client {
namespace {

Leader LeaderOf(const mvccpb::KeyValue& kv) {
  return {kv.key(), kv.value(), kv.lease(), kv.create_revision()};
}

Status NotLeader() {
  return MakeStatus(StatusCode::kFailedPrecondition, "election: not leader");
}

// LeaderObserver watches the leader's key. When that is deleted, it reads the successor at the
// revision of the delete, so that it misses no leader.
class LeaderObserver {
 public:
  LeaderObserver(Client& client, const std::string& name,
                 const std::function<bool(const Leader&)>& on_leader, const WaitOptions& options)
      : client_(client),
        name_(name),
        on_leader_(on_leader),
        deadline_(DeadlineOf(options)),
        stop_(options.stop) {}

  Status Run() {
    COPPICE_RETURN_IF_ERROR(ReadLeader(0));
    while (!done_) COPPICE_RETURN_IF_ERROR(Follow());
    return OkStatus();
  }

 private:
  Result<etcdserverpb::RangeResponse> Head(Revision revision) {
    etcdserverpb::RangeRequest range = QueueHead(name_);
    range.set_revision(revision);
    return client_.Range(range, LinearizableRead(CallUntil(deadline_, stop_)));
  }

  // Reports the leader at `revision`, or the current one if that is 0 or compacted.
  Status ReadLeader(Revision revision) {
    auto head = Head(revision);
    if (head.status.code() == StatusCode::kOutOfRange) head = Head(revision = 0);
    if (!head.ok()) return head.status;
    through_ = revision != 0 ? revision : head.reply.header().revision();
    key_ = head.reply.kvs().empty() ? "" : head.reply.kvs(0).key();
    if (!key_.empty()) Report(head.reply.kvs(0));
    return OkStatus();
  }

  // Reports the puts of the leader's key, until the leader changes or it is time for a recheck.
  Status Follow() {
    etcdserverpb::WatchCreateRequest create;
    create.set_key(key_.empty() ? QueueBegin(name_) : key_);
    if (key_.empty()) create.set_range_end(QueueEnd(name_));
    create.set_start_revision(through_ + 1);
    const auto watcher =
        client_.Watch(create, CallUntil(std::min(deadline_, Now() + kQueueRecheckMax), stop_));
    etcdserverpb::WatchResponse response;
    while (watcher->Next(response)) {
      for (const mvccpb::Event& event : response.events()) {
        through_ = event.kv().mod_revision();
        if (event.type() == mvccpb::Event::DELETE) return ReadLeader(through_);
        if (key_.empty()) return Elect(response);
        Report(event.kv());
        if (done_) return OkStatus();
      }
    }
    if (watcher->compact_revision() != 0) return ReadLeader(watcher->compact_revision());
    COPPICE_RETURN_IF_ERROR(WatchFailure(*watcher));
    return Recheck();
  }

  // The queue was empty, so its first key leads, unless one transaction has changed several.
  Status Elect(const etcdserverpb::WatchResponse& response) {
    if (response.events_size() > 1 && response.events(1).kv().mod_revision() == through_) {
      return ReadLeader(through_);
    }
    key_ = response.events(0).kv().key();
    Report(response.events(0).kv());
    return OkStatus();
  }

  // The read moves the client away from a hung endpoint. Changes are left to the next watch.
  Status Recheck() {
    const auto head = Head(0);
    if (!head.ok()) return head.status;
    const auto& kvs = head.reply.kvs();
    if (!kvs.empty() && std::pair(kvs[0].key(), kvs[0].mod_revision()) == reported_) {
      through_ = std::max<Revision>(through_, head.reply.header().revision());
    }
    return OkStatus();
  }

  void Report(const mvccpb::KeyValue& kv) {
    std::pair version(kv.key(), kv.mod_revision());
    if (version == reported_) return;
    reported_ = std::move(version);
    done_ = !on_leader_(LeaderOf(kv));
  }

  Client& client_;
  const std::string& name_;
  const std::function<bool(const Leader&)>& on_leader_;
  const Time deadline_;
  const std::stop_token stop_;
  std::string key_;       // the leader's; empty: there is none
  Revision through_ = 0;  // all changes up to this revision were reported
  std::pair<std::string, Revision> reported_;
  bool done_ = false;
};

}  // namespace

Election::Election(Session& session, std::string name)
    : contender_(std::make_unique<Contender>(session, std::move(name))) {}

Election::~Election() = default;

Status Election::Campaign(const std::string& value, const WaitOptions& options) {
  const Time deadline = DeadlineOf(options);
  if (leading()) {
    CallOptions call{.stop = options.stop};
    if (options.timeout) call = CallUntil(deadline, options.stop);
    COPPICE_ASSIGN_OR_RETURN(const bool published, contender_->Publish(value, call));
    if (published) return OkStatus();
  }
  return contender_->Acquire(value, {.timeout = deadline - Now(), .stop = options.stop});
}

Status Election::Proclaim(const std::string& value, const CallOptions& options) {
  if (!leading()) return NotLeader();
  COPPICE_ASSIGN_OR_RETURN(const bool published, contender_->Publish(value, options));
  return published ? OkStatus() : NotLeader();
}

Status Election::Resign(const CallOptions& options) {
  return contender_->Release(options);
}

bool Election::leading() const {
  return contender_->owns();
}

etcdserverpb::Compare Election::IsLeader() const {
  return contender_->IsOwner();
}

Revision Election::revision() const {
  return contender_->revision();
}

const std::string& Election::key() const {
  return contender_->key();
}

StatusOr<Leader> GetLeader(Client& client, const std::string& name, const CallOptions& options) {
  const auto head = client.Range(QueueHead(name), LinearizableRead(options));
  if (!head.ok()) return head.status;
  if (head.reply.kvs().empty()) return MakeStatus(StatusCode::kNotFound, "election: no leader");
  return LeaderOf(head.reply.kvs(0));
}

Status ObserveLeader(Client& client, const std::string& name,
                     const std::function<bool(const Leader&)>& on_leader,
                     const WaitOptions& options) {
  return LeaderObserver(client, name, on_leader, options).Run();
}

}  // namespace coppice::client
