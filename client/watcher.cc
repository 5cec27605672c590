#include "client/watcher.h"

#include <algorithm>
#include <utility>

#include "client/caches.h"
#include "client/rpc_calls.h"

namespace coppice::client {
namespace {

WatchReply Summary(const etcdserverpb::WatchResponse& response) {
  WatchReply reply;
  reply.header = {response.header().cluster_id(), response.header().revision()};
  reply.created = response.created();
  reply.canceled = response.canceled();
  reply.fragment = response.fragment();
  reply.compact_revision = response.compact_revision();
  reply.cancel_reason = response.cancel_reason();
  if (!response.events().empty())
    reply.last_event = response.events().rbegin()->kv().mod_revision();
  return reply;
}

}  // namespace

Watcher::Watcher(Driver& driver, const etcdserverpb::WatchCreateRequest& create,
                 const CallOptions& options, Micros dial_timeout, Caches* caches)
    : driver_(driver), caches_(caches), dial_timeout_(dial_timeout) {
  *request_.mutable_create_request() = create;
  Begin begin;
  begin.kind = Kind::kWatch;
  begin.deadline = options.timeout ? Now() + *options.timeout : kNever;
  begin.options = RequireLeader(options);
  begin.watch_start = create.start_revision();
  driver_.Start(begin, mailbox_);
  on_stop_.emplace(options.stop, [this] { Cancel(); });
}

Watcher::~Watcher() {
  Cancel();
  Close();
}

void Watcher::Cancel() {
  driver_.Put(CancelRequest{mailbox_.id});
}

bool Watcher::Next(etcdserverpb::WatchResponse& out) {
  out.Clear();
  while (!ended_) {
    if (stream_ && !driver_.HasEffects(mailbox_)) {
      Read();
    } else if (Do(driver_.Take(mailbox_), out)) {
      return true;
    }
  }
  return false;
}

bool Watcher::Do(const Effect& effect, etcdserverpb::WatchResponse& out) {
  if (const auto* send = std::get_if<Send>(&effect)) {
    Open(*send);
  } else if (std::holds_alternative<Abandon>(effect)) {
    Close();
  } else if (const auto* opened = std::get_if<WatchOpened>(&effect)) {
    out = std::exchange(held_, {});
    // A watch from now on can start above the header, but no floor may be a future revision.
    const bool from_now = request_.create_request().start_revision() == 0;
    if (!from_now) RaiseFloors(out);
    out.mutable_header()->set_revision(opened->revision);
    if (from_now) RaiseFloors(out);
    return true;
  } else if (const auto* deliver = std::get_if<WatchDeliver>(&effect)) {
    return Deliver(*deliver, out);
  } else if (const auto* finish = std::get_if<Finish>(&effect)) {
    ended_ = true;
    status_ = login_failed_ ? BlameLogin(finish->status) : finish->status;
    compact_revision_ = finish->compact_revision;
    if (held_.canceled()) out = std::exchange(held_, {});
    RaiseFloors(out);
    Close();
  }
  return false;
}

void Watcher::Open(const Send& send) {
  Close();
  attempt_ = send;
  held_.Clear();
  login_failed_ = false;
  const Stubs& stubs = driver_.stubs(send.endpoint);
  if (!stubs.Connected(dial_timeout_)) return driver_.Put(NotConnected(send, stubs));
  reached_ = true;
  std::optional<Token> token = driver_.TokenFor(send, mailbox_);
  login_failed_ = !token;
  if (!token) return;
  token_ = std::move(*token);
  context_ = std::make_unique<grpc::ClientContext>();
  Prepare(send, *context_, token_);
  driver_.SetRunning(mailbox_, context_.get());
  stream_ = stubs.watch->Watch(context_.get());
  request_.mutable_create_request()->set_start_revision(send.watch_start);
  stream_->Write(request_);  // a failure shows when it is read
}

void Watcher::Close() {
  if (!stream_) return;
  context_->TryCancel();
  driver_.SetRunning(mailbox_, nullptr);
  // gRPC wants a stream read to its end.
  etcdserverpb::WatchResponse rest;
  while (stream_->Read(&rest)) {
  }
  stream_->Finish();
  stream_.reset();
  context_.reset();
}

void Watcher::Read() {
  etcdserverpb::WatchResponse response;
  if (!stream_->Read(&response)) {
    driver_.SetRunning(mailbox_, nullptr);
    const grpc::Status status = stream_->Finish();
    stream_.reset();
    context_.reset();
    return driver_.Fail(FailedBy(attempt_, status, driver_.stubs(attempt_.endpoint)), token_);
  }
  const auto refusal =
      response.canceled() ? AuthErrorOfWatch(response.cancel_reason()) : std::nullopt;
  if (refusal && IsTokenError(*refusal)) {
    held_ = std::move(response);
    Close();  // A stream keeps the token that it was opened with.
    return driver_.Fail(Failed{attempt_.id, attempt_.attempt, *refusal}, token_);
  }
  const WatchReply reply = Summary(response);
  if (reply.created) {
    driver_.CheckCluster(attempt_, mailbox_, token_, reply.header.cluster_id);
    driver_.SetRunning(mailbox_, context_.get());
  }
  if (!held_.events().empty()) {
    held_.mutable_events()->MergeFrom(response.events());
    response.mutable_events()->Swap(held_.mutable_events());
  }
  held_ = std::move(response);
  driver_.Put(WatchReceived{attempt_.id, attempt_.attempt, reply});
  // Without an effect it is of no interest, unless more of it follows.
  if (!reply.fragment && !driver_.HasEffects(mailbox_)) held_.Clear();
}

bool Watcher::Deliver(const WatchDeliver& deliver, etcdserverpb::WatchResponse& out) {
  out = std::exchange(held_, {});
  auto& events = *out.mutable_events();
  const bool had_events = !events.empty();
  const auto old = std::find_if(events.begin(), events.end(), [&](const mvccpb::Event& event) {
    return event.kv().mod_revision() >= deliver.from;
  });
  events.DeleteSubrange(0, static_cast<int>(old - events.begin()));
  RaiseFloors(out);
  return !had_events || !events.empty();
}

void Watcher::RaiseFloors(const etcdserverpb::WatchResponse& response) {
  if (caches_ != nullptr) caches_->Raise(FloorsOf(request_.create_request(), response));
}

}  // namespace coppice::client
