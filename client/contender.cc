#include "client/contender.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <system_error>
#include <vector>

#include "client/renewer.h"
#include "client/rpc_calls.h"
#include "client/sweeper.h"

namespace coppice::client {
namespace {

// How long a failed acquisition waits for its key's deletion before the Sweeper takes over.
constexpr Micros kWithdrawTimeout = kSecond;
// A name that is released sooner than this costs the servers no watch.
constexpr Micros kMonitorDelay = 100 * kMillisecond;

etcdserverpb::Compare CreatedAt(const std::string& key, Revision revision) {
  etcdserverpb::Compare compare;
  compare.set_key(key);
  compare.set_target(etcdserverpb::Compare::CREATE);
  compare.set_result(etcdserverpb::Compare::EQUAL);
  compare.set_create_revision(revision);
  return compare;
}

void AddLeasedPut(etcdserverpb::TxnRequest& txn, const std::string& key, const std::string& value,
                  LeaseId lease) {
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(key);
  put.set_value(value);
  put.set_lease(lease);
}

// Returns the first key that operation `index` of a transaction read, or null.
const mvccpb::KeyValue* KeyReadBy(const etcdserverpb::TxnResponse& reply, int index) {
  if (index >= reply.responses_size()) return nullptr;
  const auto& kvs = reply.responses(index).response_range().kvs();
  return kvs.empty() ? nullptr : &kvs[0];
}

Status KeyDeleted(const std::string& key) {
  return MakeStatus(StatusCode::kAborted, "the key " + key + " was deleted while it waited");
}

}  // namespace

Contender::~Contender() {
  Release({.timeout = kWithdrawTimeout}).IgnoreError();
}

Status Contender::Acquire(const std::string& value, const WaitOptions& options) {
  COPPICE_RETURN_IF_ERROR(RequireIdle());
  std::stop_source either;
  const auto stop = [&either] { either.request_stop(); };
  const std::stop_callback on_stop(options.stop, stop);
  const std::stop_callback on_end(session_.ended(), stop);
  const Time deadline = DeadlineOf(options);
  const StatusOr<bool> oldest = Enqueue(value, CallUntil(deadline, either.get_token()));
  const bool waits = oldest.ok() && !*oldest;
  COPPICE_RETURN_IF_ERROR(
      Settle(waits ? AwaitTurn(deadline, either.get_token()) : oldest.status()));
  return StartMonitor();
}

StatusOr<bool> Contender::TryAcquire(const CallOptions& options) {
  COPPICE_RETURN_IF_ERROR(RequireIdle());
  const StatusOr<bool> oldest = Enqueue("", options);
  COPPICE_RETURN_IF_ERROR(Settle(oldest.status()));
  if (*oldest) {
    COPPICE_RETURN_IF_ERROR(StartMonitor());
  } else {
    Release({.timeout = kWithdrawTimeout}).IgnoreError();
  }
  return *oldest;
}

StatusOr<bool> Contender::Publish(const std::string& value, const CallOptions& options) {
  etcdserverpb::TxnRequest txn;
  *txn.add_compare() = IsOwner();
  AddLeasedPut(txn, key_, value, session_.lease());
  // This is not retried, because a late copy could overwrite a newer value.
  const auto result = session_.client().Txn(txn, RequireLeader(options));
  if (!result.ok()) return result.status;
  if (result.reply.succeeded()) return true;
  ForgetDeletedKey();
  return false;
}

void Contender::ForgetDeletedKey() {
  fate_.may_exist = false;
  Release({}).IgnoreError();
}

Status Contender::Release(const CallOptions& options) {
  if (key_.empty()) return OkStatus();
  monitor_ = {};
  deleted_ = false;
  Status status;
  if (session_.orphaned_) {
    status = MakeStatus(StatusCode::kAborted, "session orphaned: the key stays with the lease");
    fate_ = {};
  } else if (fate_.may_exist) {
    Attempts attempts;
    status = DeleteKey(session_.client(), key_, options, attempts);
    fate_.may_exist = !status.ok();
    fate_.late_delete = attempts.uncertain;
  }
  session_.sweeper_->Release(std::exchange(key_, {}), std::exchange(fate_, {}));
  revision_ = 0;
  return status;
}

etcdserverpb::Compare Contender::IsOwner() const {
  // No key has a negative revision. Revision 0 would match an absent key.
  return revision_ == 0 ? CreatedAt(QueueBegin(name_), -1) : CreatedAt(key_, revision_);
}

Status Contender::RequireIdle() {
  COPPICE_RETURN_IF_ERROR(session_.status());
  if (deleted_) ForgetDeletedKey();
  if (key_.empty()) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition, "mutex: already locked by this object");
}

std::string Contender::UsualKey() const {
  return fmt::format("{}{:x}", QueueBegin(name_), session_.lease());
}

Status Contender::ClaimKey(const CallOptions& options) {
  Sweeper& sweeper = *session_.sweeper_;
  const std::string usual = UsualKey();
  if (std::optional<KeptKey> kept = sweeper.TakeKept(usual)) {
    key_ = std::move(kept->key);
    fate_ = kept->fate;
    may_be_held_ = true;
    return OkStatus();
  }
  std::optional<std::string> adopted;
  if (sweeper.MustInherit(usual)) {
    etcdserverpb::RangeRequest range = QueueHead(name_);
    range.set_key(usual);
    range.set_range_end(usual + static_cast<char>('-' + 1));
    range.clear_limit();
    const auto found = session_.client().Range(range, LinearizableRead(options));
    if (!found.ok()) return found.status;
    std::vector<std::string> keys;
    for (const mvccpb::KeyValue& kv : found.reply.kvs()) {
      if (kv.lease() == session_.lease()) keys.push_back(kv.key());
    }
    adopted = sweeper.Inherit(usual, keys);
  }
  key_ = adopted ? *adopted : sweeper.Claim(usual);
  fate_ = {.may_exist = adopted.has_value()};
  may_be_held_ = adopted.has_value();
  return OkStatus();
}

StatusOr<bool> Contender::Enqueue(const std::string& value, CallOptions options) {
  const Time began = Now();
  COPPICE_RETURN_IF_ERROR(ClaimKey(options));
  if (options.timeout) options.timeout = std::max<Micros>(*options.timeout - (Now() - began), 0);
  etcdserverpb::TxnRequest txn;
  *txn.add_compare() = CreatedAt(key_, 0);
  AddLeasedPut(txn, key_, value, session_.lease());
  *txn.add_success()->mutable_request_range() = QueueHead(name_);
  txn.add_failure()->mutable_request_range()->set_key(key_);
  *txn.add_failure()->mutable_request_range() = QueueHead(name_);

  Attempts attempts;
  const auto reply = RepeatableTxn(session_.client(), txn, options, attempts);
  if (attempts.answered || attempts.uncertain) fate_.may_exist = true;
  if (attempts.uncertain) fate_.late_create = true;
  if (reply.status().code() == StatusCode::kNotFound) session_.renewer_->ReportLeaseGone();
  if (!reply.ok()) return reply.status();

  // The key exists already after a retry, or if the session took over another process's lease.
  const mvccpb::KeyValue* existing = KeyReadBy(*reply, 0);
  revision_ = existing != nullptr ? existing->create_revision() : reply->header().revision();
  const mvccpb::KeyValue* head = KeyReadBy(*reply, 1);
  const bool oldest = head != nullptr && head->key() == key_;
  if (existing == nullptr || !oldest) may_be_held_ = false;
  if (existing != nullptr && existing->value() != value) {
    COPPICE_ASSIGN_OR_RETURN(const bool published, Publish(value, options));
    if (!published) return KeyDeleted(existing->key());
  }
  return oldest;
}

Status Contender::AwaitTurn(Time deadline, const std::stop_token& stop) {
  etcdserverpb::TxnRequest txn;
  *txn.add_compare() = IsOwner();
  etcdserverpb::RangeRequest& ahead = *txn.add_success()->mutable_request_range();
  ahead = QueueHead(name_);
  ahead.set_sort_order(etcdserverpb::RangeRequest::DESCEND);
  ahead.set_max_create_revision(revision_ - 1);
  while (true) {
    const auto queue = session_.client().Txn(txn, LinearizableRead(CallUntil(deadline, stop)));
    if (!queue.ok()) return queue.status;
    if (!queue.reply.succeeded()) return KeyDeleted(key_);
    const mvccpb::KeyValue* predecessor = KeyReadBy(queue.reply, 0);
    if (predecessor == nullptr) return OkStatus();
    COPPICE_RETURN_IF_ERROR(
        AwaitDelete(predecessor->key(), queue.reply.header().revision(), deadline, stop));
  }
}

Status Contender::AwaitDelete(const std::string& key, Revision after, Time deadline,
                              const std::stop_token& stop) {
  etcdserverpb::WatchCreateRequest create;
  create.set_key(key);
  create.set_start_revision(after + 1);
  create.add_filters(etcdserverpb::WatchCreateRequest::NOPUT);
  const Micros recheck = std::min(session_.ttl_s() * kSecond / 2, kQueueRecheckMax);
  const auto watcher =
      session_.client().Watch(create, CallUntil(std::min(deadline, Now() + recheck), stop));
  etcdserverpb::WatchResponse response;
  while (watcher->Next(response)) {
    if (!response.events().empty()) return OkStatus();
  }
  return WatchFailure(*watcher);
}

Status Contender::Settle(const Status& status) {
  Status result = session_.status();
  if (result.ok()) result = status;
  if (result.ok()) return result;
  if (may_be_held_ && !key_.empty()) {
    session_.sweeper_->Keep(UsualKey(), {std::exchange(key_, {}), std::exchange(fate_, {})});
    revision_ = 0;
  } else {
    Release({.timeout = kWithdrawTimeout}).IgnoreError();
  }
  return result;
}

Status Contender::StartMonitor() {
  try {
    monitor_ = std::jthread([this](const std::stop_token& stop) { deleted_ = AwaitLoss(stop); });
    return OkStatus();
  } catch (const std::system_error&) {
    return Settle(ThreadRefused("watch " + name_));
  }
}

bool Contender::AwaitLoss(const std::stop_token& stop) {
  etcdserverpb::TxnRequest txn;
  *txn.add_compare() = IsOwner();
  Micros pause = kMonitorDelay;
  while (session_.Wait({.timeout = pause, .stop = stop}).ok() && !stop.stop_requested()) {
    const auto found = session_.client().Txn(txn, LinearizableRead({.stop = stop}));
    if (found.ok() && !found.reply.succeeded()) return true;
    // During an outage, the session's renewals decide how long the name counts as owned.
    const bool watched =
        found.ok() &&
        AwaitDelete(key_, found.reply.header().revision(), Now() + kQueueRecheckMax, stop).ok();
    pause = watched ? 0 : kSecond;
  }
  return false;
}

Status WatchFailure(const Watcher& watcher) {
  const bool timed_out = watcher.status().code() == StatusCode::kDeadlineExceeded;
  return timed_out || watcher.compact_revision() != 0 ? OkStatus() : watcher.status();
}

}  // namespace coppice::client
