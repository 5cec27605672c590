#include "voter/attach/calls.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/api/methods.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr std::size_t kCauseBytesMax = 300;

bool CountsAsRequest(const Call& call) {
  using api::Method;
  return (call.method >= Method::kRange && call.method <= Method::kCompact) ||
         (call.method >= Method::kLeaseGrant && call.method <= Method::kLeaseKeepAlive);
}

bool RefusesToken(const Status& status) {
  return IsError(status, api::EtcdError::kInvalidAuthToken) ||
         IsError(status, api::EtcdError::kAuthOldRevision) ||
         IsError(status, api::EtcdError::kUserEmpty);
}

const char* RemedyFor(api::Method method, const Status& status) {
  if (IsError(status, api::EtcdError::kUserEmpty)) {
    return "; etcd has authentication enabled: give --attach-user or --attach-cert";
  }
  if (IsError(status, api::EtcdError::kPermissionDenied)) {
    return "; the user of --attach-user or --attach-cert needs the root role";
  }
  const bool first = method == api::Method::kAuthenticate || method == api::Method::kStatus;
  if (first && MessageOf(status).starts_with("connection to")) {
    return "; check the URL's scheme and port, --attach-cacert and --attach-cert";
  }
  return "";
}

// These can be part of a password, so they are named only once etcd has refused it.
const char* OddityOf(std::string_view password) {
  if (password.find_first_of("\r\n") != password.npos) return ", which has several lines";
  if (password.ends_with(' ') || password.ends_with('\t')) return ", which has trailing spaces";
  if (password.starts_with(' ') || password.starts_with('\t')) return ", which has leading spaces";
  const bool ascii = Printable(std::string(password)) == password;
  return ascii ? "" : ", which has control or non-ASCII characters; is it UTF-8?";
}

}  // namespace

// A watch's cancel reason and some of etcd's errors have a prefix.
bool IsError(const Status& status, api::EtcdError error) {
  return MessageOf(status).ends_with(api::EtcdErrors()[static_cast<std::size_t>(error)].message);
}

bool IsLost(const Status& status) {
  return status.code() == StatusCode::kUnavailable && !MessageOf(status).starts_with("etcdserver:");
}

std::string Printable(std::string text) {
  std::ranges::replace_if(
      text, [](char c) { return c < ' ' || c > '~'; }, '?');
  return text;
}

CallId Calls::Add(Pending pending) {
  const CallId id = ++context_.last_id;
  Arm(id, pending_[id] = std::move(pending));
  return id;
}

void Calls::Arm(CallId id, Pending& pending) {
  if (pending.timeout == kNever) return;
  deadlines_.erase({pending.deadline, id});
  pending.deadline = context_.now + pending.timeout;
  deadlines_.emplace(pending.deadline, id);
}

CallId Calls::Start(Call call, Micros timeout, Done done) {
  const CallId id = Add({.call = std::move(call), .timeout = timeout, .done = std::move(done)});
  Pending& pending = pending_[id];
  pending.call.id = id;
  pending.call.link = link_;
  Send(pending);
  return id;
}

void Calls::Send(Pending& pending) {
  if (outlasts_elections_) pending.call.needs_leader = false;
  if (pending.call.method != api::Method::kAuthenticate) pending.call.token = token_;
  pending.counted = CountsAsRequest(pending.call);
  if (pending.counted) Count(pending.call, &OwnUse::Count::started);
  context_.out.calls.push_back(pending.call);
}

void Calls::Count(const Call& call, std::int64_t OwnUse::Count::*event) {
  OwnUse& use = context_.own_use[endpoint_];
  ++(use.requests.*event);
  if (call.method == api::Method::kLeaseKeepAlive) ++(use.keep_alives.*event);
}

void Calls::Cancel(CallId id) {
  const auto at = pending_.find(id);
  if (at == pending_.end()) return;
  if (at->second.counted) Count(at->second.call, &OwnUse::Count::ended);
  context_.out.cancels.emplace_back(link_, id);
  deadlines_.erase({at->second.deadline, id});
  pending_.erase(at);
}

void Calls::CancelAll() {
  std::erase_if(context_.out.calls, [this](const Call& call) { return Has(call.id); });
  while (!pending_.empty()) Cancel(pending_.begin()->first);
}

void Calls::Run(std::function<void()> work, std::function<void()> done) {
  const CallId id = Add({.done = [done = std::move(done)](Reply& /*reply*/) { done(); }});
  context_.out.jobs.push_back({id, std::move(work)});
}

void Calls::After(Micros delay, std::function<void()> done) {
  Add({.timeout = delay, .done = [done = std::move(done)](Reply& /*reply*/) { done(); }});
}

void Calls::LogIn(std::function<void()> done) {
  if (options_.user.empty()) return done();
  awaiting_login_.push_back(std::move(done));
  if (awaiting_login_.size() == 1) Authenticate();
}

void Calls::Authenticate() {
  etcdserverpb::AuthenticateRequest request;
  request.set_name(options_.user);
  request.set_password(context_.password.empty() ? options_.password : context_.password);
  const auto take = [this](const std::string& token) {
    token_ = token;
    for (const auto& waiting : std::exchange(awaiting_login_, {})) waiting();
    return true;
  };
  Ask<etcdserverpb::AuthenticateResponse>(
      api::Method::kAuthenticate, request, [take](auto& response) { take(response.token()); },
      [this, take, tried = request.password()](const Status& status) {
        const bool refused = IsError(status, api::EtcdError::kAuthFailed);
        if (refused) RereadPassword(tried, status);
        return refused || (IsError(status, api::EtcdError::kAuthNotEnabled) && take(""));
      });
}

// The old password is used until etcd refuses it, so the file may change first.
void Calls::RereadPassword(const std::string& tried, const Status& refusal) {
  const auto found = std::make_shared<StatusOr<std::string>>(tried);
  const auto read = [found, read_password = options_.read_password] {
    if (read_password) *found = read_password();
  };
  Run(read, [this, found, tried, refusal] {
    if (found->ok() && **found != tried) {
      context_.password = **found;
      return Authenticate();
    }
    const std::string remedy =
        found->ok()
            ? std::string("check --attach-user and --attach-password-file") + OddityOf(tried)
            : std::string(MessageOf(found->status()));
    Fail(fmt::format("Authenticate failed: {}; {}", MessageOf(refusal).substr(0, kCauseBytesMax),
                     remedy));
  });
}

void Calls::Fail(std::string why) {
  if (failure_.empty()) failure_ = Printable(std::move(why));
}

void Calls::Fail(api::Method method, const Status& status) {
  Fail(fmt::format("{} failed: {}{}", api::FindMethod(method)->name,
                   MessageOf(status).substr(0, kCauseBytesMax), RemedyFor(method, status)));
}

void Calls::Diverge(std::string why) {
  diverged_ = true;
  failure_ = std::move(why);
}

// etcd has not executed a request whose token it refuses.
bool Calls::Repeat(Pending& pending, const Status& status) {
  if (status.ok() || pending.call.id == 0 || pending.call.kind != Call::Kind::kUnary) return false;
  const bool timed_out = MessageOf(status).starts_with("etcdserver: request timed out") ||
                         MessageOf(status) == "context deadline exceeded";
  if (pending.repeats > 0 && (timed_out || IsError(status, api::EtcdError::kLeaderChanged))) {
    Arm(pending.call.id, pending);
    --pending.repeats;
    Send(pending);
    return true;
  }
  if (options_.user.empty() || pending.call.method == api::Method::kAuthenticate ||
      !RefusesToken(status) || ++pending.logins > kLoginsPerCallMax) {
    return false;
  }
  const auto send = [this, id = pending.call.id] {
    if (const auto at = pending_.find(id); at != pending_.end()) Send(at->second);
  };
  pending.call.token == token_ ? LogIn(send) : send();
  return true;
}

void Calls::Take(Reply reply) {
  const auto at = pending_.find(reply.id);
  if (at == pending_.end() || !failure_.empty()) return;
  Pending& pending = at->second;
  if (!reply.last) {
    Arm(reply.id, pending);
    const Done done = pending.done;  // it may cancel the call
    return done(reply);
  }
  if (std::exchange(pending.counted, false)) Count(pending.call, &OwnUse::Count::ended);
  if (Repeat(pending, reply.status)) return;
  const Done done = std::move(pending.done);
  deadlines_.erase({pending.deadline, reply.id});
  pending_.erase(at);
  done(reply);
}

void Calls::Expire() {
  while (failure_.empty() && NextDeadline() <= context_.now) {
    const CallId id = deadlines_.begin()->second;
    const Pending& pending = pending_[id];
    if (pending.call.id != 0) context_.out.cancels.emplace_back(link_, id);
    Take({.id = id,
          .status = MakeStatus(StatusCode::kDeadlineExceeded,
                               fmt::format("no answer within {} s", pending.timeout / kSecond))});
  }
}

}  // namespace coppice::attach
