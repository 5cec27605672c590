#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "voter/attach/effects.h"
#include "voter/attach/options.h"

namespace coppice::attach {

bool IsError(const Status& status, api::EtcdError error);
// Whether the connection has failed, as opposed to etcd returning an error.
bool IsLost(const Status& status);

// Replaces all but printable ASCII, as etcd's texts end up in logs and responses.
std::string Printable(std::string text);

// Calls has the outstanding calls, jobs and timers of a Connection or Session, each with the code
// that takes its result. It logs in again when etcd refuses the token. After the first Fail no
// result is delivered any more, and its owner is ended. Pure.
class Calls {
 public:
  using Done = std::function<void(Reply& reply)>;
  static constexpr Micros kTimeout = 30 * kSecond;  // Connections notices a dead member sooner

  Calls(Context& context, const Options& options, LinkId link = 0, std::size_t endpoint = 0)
      : context_(context), options_(options), link_(link), endpoint_(endpoint) {}

  // `timeout` counts from the start, and from each reply.
  CallId Start(Call call, Micros timeout, Done done);
  void Cancel(CallId id);
  void CancelAll();
  // Later calls wait for an election in etcd, instead of failing with "no leader".
  void OutlastElections() { outlasts_elections_ = true; }
  bool Has(CallId id) const { return pending_.contains(id); }
  bool idle() const { return pending_.empty() || !failure_.empty(); }
  // A call that may be repeated. An error goes to `otherwise`, and fails the connection unless that
  // returns true.
  template <typename Response, typename Request>
  void Ask(api::Method method, const Request& request, std::function<void(Response&)> done,
           std::function<bool(const Status&)> otherwise = nullptr) {
    Done parse = [this, method, done = std::move(done),
                  otherwise = std::move(otherwise)](Reply& reply) {
      Response response;
      if (reply.status.ok() && !response.ParseFromString(reply.message)) {
        reply.status = api::Malformed(response.GetTypeName());
      }
      if (reply.status.ok()) return done(response);
      if (!otherwise || !otherwise(reply.status)) Fail(method, reply.status);
    };
    const CallId id = Start({.method = method, .request = request.SerializeAsString()}, kTimeout,
                            std::move(parse));
    pending_[id].repeats = kRepeatsMax;
  }
  // `work` runs on a worker thread, and must own what it uses: it may outlive this.
  void Run(std::function<void()> work, std::function<void()> done);
  void After(Micros delay, std::function<void()> done);
  // Does nothing without a user, or if etcd has no authentication.
  void LogIn(std::function<void()> done);
  // Saves a login, which is an entry in etcd's log. Only unary calls replace a refused token.
  void TakeTokenOf(const Calls& other) { token_ = other.token_; }

  void Fail(std::string why);
  void Fail(api::Method method, const Status& status);
  // Fails because etcd's history is not this cluster's.
  void Diverge(std::string why);
  const std::string& failure() const { return failure_; }
  bool diverged() const { return diverged_; }

  void Take(Reply reply);
  void Expire();
  Time NextDeadline() const { return deadlines_.empty() ? kNever : deadlines_.begin()->first; }
  // Covers all connections to that endpoint.
  OwnUse own_use(std::size_t endpoint) const { return context_.own_use[endpoint]; }

 private:
  static constexpr int kRepeatsMax = 3;
  static constexpr int kLoginsPerCallMax = 10;  // each change of the rules outdates a JWT
  struct Pending {
    Call call{};  // its ID is 0 for a job or timer
    Micros timeout = kNever;
    Time deadline = kNever;
    Done done{};
    int repeats = 0;  // that are left, after elections and timeouts in etcd
    int logins = 0;
    bool counted = false;  // as started, and not as ended
  };

  void Authenticate();
  void RereadPassword(const std::string& tried, const Status& refusal);
  CallId Add(Pending pending);
  void Arm(CallId id, Pending& pending);
  void Send(Pending& pending);
  void Count(const Call& call, std::int64_t OwnUse::Count::*event);
  bool Repeat(Pending& pending, const Status& status);

  Context& context_;
  const Options& options_;
  const LinkId link_;
  const std::size_t endpoint_;
  std::map<CallId, Pending> pending_;
  std::set<std::pair<Time, CallId>> deadlines_;
  std::string token_;
  std::vector<std::function<void()>> awaiting_login_;
  std::string failure_;
  bool diverged_ = false;
  bool outlasts_elections_ = false;
};

}  // namespace coppice::attach
