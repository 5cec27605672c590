#include "common/api/lock/observer.h"

#include <utility>

#include "common/api/errors.h"
#include "common/api/lock/steps.h"
#include "common/api/methods.h"
#include "common/api/own_writes.h"
#include "common/api/wire/parse.h"
#include "common/base/mutant.h"
#include "etcd/election.pb.h"

namespace coppice::api {
namespace {

constexpr Micros kReadAgain = 100 * kMillisecond;

mvcc::KeyRange QueueOf(std::string_view name) {
  const etcdserverpb::RangeRequest all = OldestBelow(name);
  return mvcc::KeyRange::FromWire(all.key(), all.range_end());
}

}  // namespace

Observer::Observer(Arena& arena, rpc::Call& call, std::string name)
    : arena_(arena),
      call_(&call),
      identity_(arena.node.authenticator(), call),
      name_(std::move(name)),
      queue_(QueueOf(name_)),
      turns_(arena.loop, *this) {}

void Observer::OnDone() {
  call_ = nullptr;
  CloseWatch();
  if (!asking_) delete this;
}

void Observer::Schedule(Next next, Revision revision) {
  next_ = next;
  revision_ = revision;
  turns_.Now();
}

void Observer::OnTurn(Time now) {
  if (call_ == nullptr || asking_) return;
  if (!failure_.ok()) return call_->Finish(failure_);
  if (next_ != Next::kNothing) {
    CloseWatch();
    if (now < not_before_) return turns_.At(not_before_);
    if (full()) return;
    if (std::exchange(next_, Next::kNothing) == Next::kRead) return Read();
    Watch();
  }
  if (watcher_ == nullptr || opened_) return;
  arena_.events.TryOpen(*watcher_);
  arena_.wake_events();
}

void Observer::Read() {
  asking_ = true;
  etcdserverpb::RangeRequest oldest = OldestBelow(name_);
  oldest.set_revision(revision_);
  Request request;
  request.method = Method::kRange;
  identity_.SetCaller(request);
  request.deadline = arena_.loop.now() + kDefaultTimeout;
  MakeOwnRequest(arena_.node, request, oldest.SerializeAsString(), *this);
}

void Observer::OnAnswer(const Status& status, std::string_view response) {
  asking_ = false;
  if (call_ == nullptr) return delete this;
  etcdserverpb::RangeResponse found;
  const Status parsed = status.ok() ? ParseMessage(response, found) : status;
  if (IsAuthRefusal(parsed)) return call_->Finish(OkStatus());       // etcd reports no error here
  if (parsed.code() == StatusCode::kOutOfRange && revision_ != 0) {  // it is compacted
    return Schedule(Next::kRead, 0);
  }
  if (IsTransient(parsed)) {
    not_before_ = arena_.loop.now() + kReadAgain;
    return Schedule(Next::kRead, revision_);
  }
  if (!parsed.ok()) return call_->Finish(parsed);
  header_ = found.header();
  const Revision revision = revision_ != 0 ? revision_ : header_.revision();
  if (found.kvs().empty()) {
    leader_.clear();
  } else if (found.kvs(0).key() != leader_ || found.kvs(0).mod_revision() != sent_) {
    Send(found.kvs(0), revision);
  }
  Schedule(Next::kWatch, revision);
}

void Observer::Watch() {
  mvcc::WatchSpec spec;
  spec.range = leader_.empty() ? queue_ : mvcc::KeyRange::FromWire(leader_, "");
  spec.start = revision_ + 1;
  opened_ = false;
  watcher_ = arena_.events.Prepare(spec, *this);
}

void Observer::CloseWatch() {
  if (watcher_ == nullptr) return;
  arena_.events.Close(*std::exchange(watcher_, nullptr));
  arena_.wake_events();
}

void Observer::OnEvents(mvcc::Watcher& /*watcher*/, const mvcc::EncodedEventsPtr& events) {
  if (next_ != Next::kNothing) return;  // the watch is about to be closed
  const Revision revision = events->revision;
  if (COPPICE_MUTANT(kObserveByReading)) return Schedule(Next::kRead, 0);
  // A read settles all but the plain case: who follows a deleted leader, which of several new keys
  // leads, and whether a caller whom the rules here refuse has really lost its right.
  etcdserverpb::WatchResponse parsed;
  if (events->size() != 1 || events->is_delete(0) ||
      identity_.access().CheckRange(auth::Right::kRead, queue_) != mvcc::Error::kNone ||
      !parsed.ParseFromString(events->bytes)) {
    return Schedule(Next::kRead, revision);
  }
  const bool new_leader = leader_.empty();
  Send(parsed.events(0).kv(), revision);
  if (new_leader || full()) Schedule(Next::kWatch, revision);
}

void Observer::OnCanceled(mvcc::Watcher& /*watcher*/, Revision compact_revision,
                          std::string_view reason) {
  watcher_ = nullptr;
  if (next_ != Next::kNothing) return;
  if (compact_revision != 0) return Schedule(Next::kRead, compact_revision);
  failure_ = MakeStatus(StatusCode::kUnavailable, reason);
  turns_.Now();
}

void Observer::Send(const mvccpb::KeyValue& leader, Revision revision) {
  leader_ = leader.key();
  sent_ = leader.mod_revision();
  v3electionpb::LeaderResponse response;
  *response.mutable_header() = header_;
  response.mutable_header()->set_revision(revision);
  *response.mutable_kv() = leader;
  response.mutable_kv()->mutable_key()->erase(0, arena_.NamespaceOf(*call_).size());
  const std::string bytes = response.SerializeAsString();
  const std::string_view piece = bytes;
  RaiseOwnRevision(*call_, sent_);
  call_->Write({&piece, 1});
}

}  // namespace coppice::api
