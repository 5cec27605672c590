#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/limits.h"
#include "common/api/wire/parse.h"
#include "common/auth/password.h"
#include "test/sim/checks/checks.h"

namespace coppice::sim {
namespace {

using loadgen::AuthState;
using loadgen::Needs;
using Verdict = mvcc::Error;

// A watch must have ended if its right was lost this long before clients stopped.
constexpr Micros kRevokedWatchEnds = 3 * kSecond;
// The clock jumps of one run cannot use up a longer TTL.
constexpr Micros kTtlWithinJumps = 60 * kSecond;

Needs NeedsOfRequest(const OpRecord& op) {
  mvcc::Command command;
  Status status;
  if (op.kind == OpKind::kRange) {
    api::ParsedRange parsed;
    return api::ParseRange(op.request, parsed).ok() ? Needs{.read = {parsed.op.range}} : Needs();
  }
  if (op.kind == OpKind::kPut) {
    status = api::ParsePut(op.request, command.emplace<mvcc::PutOp>());
  } else if (op.kind == OpKind::kDelete) {
    status = api::ParseDelete(op.request, command.emplace<mvcc::DeleteOp>());
  } else if (op.kind == OpKind::kTxn) {
    status = api::ParseTxn(op.request, api::Limits(), command.emplace<mvcc::TxnOp>());
  } else {
    return {.root = op.kind == OpKind::kCompact || op.kind == OpKind::kHashKv};
  }
  return status.ok() ? loadgen::NeedsOf(command) : Needs();
}

bool NamesKeys(const OpRecord& op) {
  return op.kind == OpKind::kRange || op.kind == OpKind::kPut || op.kind == OpKind::kDelete ||
         op.kind == OpKind::kTxn;
}

// Window is the auth states from `first` to `last`, by their places in the oracle.
struct Window {
  std::size_t first = 0;
  std::size_t last = 0;

  Window From(std::size_t state) const { return {std::max(first, state), last}; }
};

class AuthChecker {
 public:
  AuthChecker(const Evidence& evidence, Findings& findings, Coverage& coverage)
      : evidence_(evidence),
        states_(evidence.oracle.auth_states()),
        findings_(findings),
        coverage_(coverage) {}

  void Check() {
    Count();
    for (const auto& login : evidence_.history.logins) CheckLogin(*login);
    for (const auto& op : evidence_.history.ops) CheckOp(*op);
    for (const auto& stream : evidence_.history.streams) CheckStream(*stream);
  }

 private:
  struct Watch {
    const WatchCreated* spec = nullptr;
    Needs needs;
    std::size_t admitted = 0;  // the earliest state that may have admitted it
  };
  using Watches = std::map<std::int64_t, Watch>;

  Time CommittedAt(std::size_t state) const;
  std::size_t StateAt(Time time) const;
  std::size_t StateOf(Revision revision) const;
  Window During(Time invoke, Time end, bool linearizable) const {
    return {linearizable ? StateAt(invoke - 1) : 0, StateAt(end)};
  }
  // Returns the first state with this verdict, or one past the window.
  std::size_t Find(Window window, const LoginRecord* login, const Needs& needs,
                   Verdict verdict) const;
  bool May(Window window, const LoginRecord* login, const Needs& needs, Verdict verdict) const {
    return Find(window, login, needs, verdict) <= window.last;
  }
  bool Justified(Window window, Time end, const LoginRecord* login, const Needs& needs,
                 Verdict refusal);
  const LoginRecord& FirstWithToken(const LoginRecord& login) const;
  bool MayHaveExpired(const LoginRecord& login, Time end) const;
  bool Matches(const LoginRecord& login, const AuthState& state);

  void Count();
  void CheckLogin(const LoginRecord& login);
  void CheckOp(const OpRecord& op);
  bool CheckLogged(const OpRecord& op, const Needs& needs);
  void CheckStream(const StreamRecord& stream);
  void CheckCreation(const StreamRecord& stream, const WatchCreated& spec, const WatchReply& reply,
                     Watches& watches);
  void CheckReply(const StreamRecord& stream, const Watch& watch, const WatchReply& reply);
  void CheckStreamEnd(const StreamRecord& stream, const Watches& watches);
  void Fail(std::string_view property, Time at, std::string_view why, Window window,
            const LoginRecord* login, const std::string& what);

  const Evidence& evidence_;
  const std::vector<AuthState>& states_;
  Findings& findings_;
  Coverage& coverage_;
  // The states in which each successful login may have been made, ascending.
  std::map<const LoginRecord*, std::vector<std::size_t>> made_in_;
  std::map<std::pair<std::string, std::string>, bool> matches_;  // by password and hash
};

Time AuthChecker::CommittedAt(std::size_t state) const {
  return state == 0 ? 0 : evidence_.committed_at[states_[state].index.value() - 1];
}

std::size_t AuthChecker::StateAt(Time time) const {
  std::size_t state = states_.size() - 1;
  while (state > 0 && CommittedAt(state) > time) --state;
  return state;
}

// Returns the state in which the revision was written.
std::size_t AuthChecker::StateOf(Revision revision) const {
  std::size_t state = states_.size() - 1;
  while (state > 0 && states_[state].revision >= revision) --state;
  return state;
}

std::size_t AuthChecker::Find(Window window, const LoginRecord* login, const Needs& needs,
                              Verdict verdict) const {
  for (std::size_t state = window.first; state <= window.last; ++state) {
    if (login == nullptr) {
      if (states_[state].Judge("", 0, needs) == verdict) return state;
      continue;
    }
    for (const std::size_t made : made_in_.at(login)) {
      const std::uint64_t epoch = states_[made].users.at(login->user).epoch;
      if (states_[state].Judge(login->user, epoch, needs) == verdict) return state;
    }
  }
  return window.last + 1;
}

// A node that has not yet applied the state of a login may not call its token invalid.
bool AuthChecker::Justified(Window window, Time end, const LoginRecord* login, const Needs& needs,
                            Verdict refusal) {
  if (refusal != Verdict::kInvalidToken) return May(window, login, needs, refusal);
  if (login == nullptr || made_in_.at(login).empty()) return false;
  if (May(window.From(made_in_.at(login).front()), login, needs, refusal)) {
    coverage_.Add("tokens-revoked");
    return true;
  }
  if (!MayHaveExpired(*login, end)) return false;
  coverage_.Add("tokens-expired");
  return true;
}

const LoginRecord& AuthChecker::FirstWithToken(const LoginRecord& login) const {
  for (const auto& other : evidence_.history.logins) {
    if (!login.token.empty() && other->token == login.token) return *other;
  }
  return login;
}

// A fault can lose a node's report of a use, so only uses in a healthy cluster count.
bool AuthChecker::MayHaveExpired(const LoginRecord& login, Time end) const {
  if (evidence_.token_ttl == 0) return false;
  const Micros ttl = evidence_.TrueMin(evidence_.token_ttl);
  // Each jump of the leader's clock brings one tick forward.
  if (evidence_.clocks_jump && evidence_.token_ttl <= kTtlWithinJumps) return true;
  const Time healed = evidence_.history.healed_at;
  const Time healthy = evidence_.faultless ? 0 : (healed == 0 ? kNever : healed + kHealthyAfter);
  // A login that continues a session is such a use too.
  Time used = login.invoke < healthy ? FirstWithToken(login).invoke : login.invoke;
  for (const auto& op : evidence_.history.ops) {
    if (op->login != &login || op->outcome != Outcome::kOk || !NamesKeys(*op)) continue;
    if (op->invoke < healthy || op->end > end) continue;
    if (op->end - used >= ttl) return true;
    used = std::max(used, op->invoke);
  }
  return end - used >= ttl;
}

bool AuthChecker::Matches(const LoginRecord& login, const AuthState& state) {
  const auto user = state.users.find(login.user);
  if (user == state.users.end()) return false;
  const auto [known, is_new] =
      matches_.emplace(std::pair(login.password, user->second.hash), false);
  if (is_new) known->second = auth::VerifyPassword(login.password, user->second.hash, kBcryptCost);
  return known->second;
}

void AuthChecker::Fail(std::string_view property, Time at, std::string_view why, Window window,
                       const LoginRecord* login, const std::string& what) {
  std::string text = fmt::format("{}\n  {}\n  by {}", why, what,
                                 login == nullptr ? "an anonymous client" : Describe(*login));
  constexpr std::size_t kStatesShown = 4;
  const std::size_t first = std::min(window.first, window.last);
  for (std::size_t i = std::max(first + kStatesShown, window.last + 1) - kStatesShown;
       i <= window.last; ++i) {
    text +=
        fmt::format("\n  [{}] auth state {} (judged: {} to {}): entry {}, after revision {}, {}",
                    CommittedAt(i), i, window.first, window.last, states_[i].index.value(),
                    states_[i].revision, states_[i].enabled ? "enabled" : "disabled");
  }
  findings_.Add(property, at, std::move(text));
}

void AuthChecker::Count() {
  for (std::size_t i = 1; i < states_.size(); ++i) {
    const AuthState& before = states_[i - 1];
    if (before.enabled != states_[i].enabled) {
      coverage_.Add(before.enabled ? "auth-disabled" : "auth-enabled");
    } else if (before.enabled) {
      coverage_.Add(states_[i].users.size() < before.users.size() ? "users-deleted"
                                                                  : "auth-changes");
    }
  }
}

void AuthChecker::CheckLogin(const LoginRecord& login) {
  if (login.end == 0) return;
  const Window window = During(login.invoke, login.end, /*linearizable=*/true);
  const bool ok = login.status.ok();
  const bool wrong = login.status == api::ToStatus(api::EtcdError::kAuthFailed);
  const bool off = login.status == api::ToStatus(api::EtcdError::kAuthNotEnabled);
  if (!ok && !wrong && !off) return;
  std::vector<std::size_t>& fitting = made_in_[&login];
  for (std::size_t state = window.first; state <= window.last; ++state) {
    const bool enabled = states_[state].enabled;
    if (off ? !enabled : enabled && Matches(login, states_[state]) == ok) fitting.push_back(state);
  }
  if (!off) coverage_.Add(ok ? "logins" : "logins-refused");
  if (ok && &FirstWithToken(login) != &login) coverage_.Add("sessions-continued");
  // A password that changes while it is verified is refused, even if it is set to the same again.
  if (!fitting.empty() || (wrong && window.first < window.last)) return;
  Fail("auth-login", login.end, "no state during the login explains its result", window, &login,
       "Authenticate");
}

void AuthChecker::CheckOp(const OpRecord& op) {
  const Verdict refusal = RefusalIn(MessageOf(op.status));
  if (states_.size() == 1 && refusal == Verdict::kNone) return;
  const Needs needs = NeedsOfRequest(op);
  if (!op.tag.empty() && CheckLogged(op, needs)) return;
  const bool linearizable = NamesKeys(op) && ReadsCurrentKeys(op);
  Window window = During(op.invoke, op.end, linearizable);
  if (refusal != Verdict::kNone) {
    coverage_.Add(op.mutation ? "writes-denied" : "reads-denied");
    if (Justified(window, op.end, op.login, needs, refusal)) return;
    return Fail("auth-refusal", op.end, "no state that could judge it refuses it so", window,
                op.login, Describe(op));
  }
  if (op.outcome != Outcome::kOk || op.mutation || !NamesKeys(op)) return;
  window = window.From(StateOf(op.revision));
  if (!May(window, op.login, needs, Verdict::kNone)) {
    Fail("auth-read", op.end, "answered without the right", window, op.login, Describe(op));
  } else if (!May({window.last, window.last}, op.login, needs, Verdict::kNone)) {
    coverage_.Add("reads-by-older-rules");
  }
}

// Returns whether the log explains the write's result.
bool AuthChecker::CheckLogged(const OpRecord& op, const Needs& needs) {
  const auto& places = evidence_.oracle.Tagged(op.tag);
  if (places.empty()) return false;
  const loadgen::Oracle::Mutation& done = evidence_.oracle.mutations()[places[0]];
  const Window there{done.auth_state, done.auth_state};
  if (done.denied) {
    coverage_.Add("writes-denied-at-apply");
    // It was proposed before AuthEnable, when its token meant nothing.
    if (op.status == api::ToStatus(Verdict::kUserEmpty) &&
        done.result.error == Verdict::kUserEmpty) {
      return true;
    }
  }
  if (done.denied ? op.outcome == Outcome::kOk : !May(there, op.login, needs, Verdict::kNone)) {
    Fail("auth-write", op.end, "done without the right at its place in the log", there, op.login,
         Describe(op));
  }
  return false;
}

void AuthChecker::CheckStream(const StreamRecord& stream) {
  Watches watches;
  std::size_t answered = 0;
  for (const WatchReply& reply : stream.replies) {
    if (reply.created) {
      if (answered == stream.creates.size()) return;  // CheckWatches reports it
      CheckCreation(stream, stream.creates[answered++], reply, watches);
    } else if (const auto watch = watches.find(reply.watch_id); watch != watches.end()) {
      CheckReply(stream, watch->second, reply);
      if (reply.canceled) watches.erase(watch);
    }
  }
  CheckStreamEnd(stream, watches);
}

void AuthChecker::CheckCreation(const StreamRecord& stream, const WatchCreated& spec,
                                const WatchReply& reply, Watches& watches) {
  const Needs needs{.read = {spec.range}};
  Window window = During(spec.sent, reply.at, stream.consistency.mode == ReadMode::kLinearizable);
  if (SkipsRound(stream, spec)) {
    // The rules may be a second old. Without a token, a node may not know that there are any.
    window = During(spec.sent - evidence_.TrueMax(kSecond), reply.at, stream.login != nullptr);
  }
  if (reply.canceled) {
    const Verdict refusal = RefusalIn(reply.reason);
    if (refusal == Verdict::kNone) return;
    coverage_.Add("watches-denied");
    if (Justified(window, reply.at, stream.login, needs, refusal)) return;
    return Fail("auth-refusal", reply.at, "no state that could judge the watch refuses it so",
                window, stream.login, Describe(stream) + "\n  " + Describe(reply));
  }
  const std::size_t admitted = Find(window, stream.login, needs, Verdict::kNone);
  if (admitted > window.last) {
    return Fail("auth-watch", reply.at, "a watch was created without the right", window,
                stream.login, Describe(stream) + "\n  " + Describe(reply));
  }
  watches[reply.watch_id] = {&spec, needs, admitted};
}

void AuthChecker::CheckReply(const StreamRecord& stream, const Watch& watch,
                             const WatchReply& reply) {
  const Window window{watch.admitted, StateAt(reply.at)};
  const auto fail = [&](std::string_view property, std::string_view why, Window judged) {
    Fail(property, reply.at, why, judged, stream.login,
         Describe(stream) + "\n  " + Describe(reply));
  };
  if (const Verdict refusal = RefusalIn(reply.reason); refusal != Verdict::kNone) {
    coverage_.Add("watches-revoked");
    if (!Justified(window, reply.at, stream.login, watch.needs, refusal)) {
      fail("auth-refusal", "a watch was canceled although it kept its right", window);
    }
  }
  if (reply.events.empty()) return;
  // The last event has the narrowest window.
  const Window since = window.From(StateOf(reply.events.back().kv.mod));
  if (!May(since, stream.login, watch.needs, Verdict::kNone)) {
    fail("auth-watch", "an event was delivered without the right", since);
  }
}

void AuthChecker::CheckStreamEnd(const StreamRecord& stream, const Watches& watches) {
  if (const Verdict refusal = RefusalIn(MessageOf(stream.status)); refusal != Verdict::kNone) {
    coverage_.Add("watch-streams-logged-out");
    // Its status is Unavailable, so even a node that is older than the login may say this.
    Window window{StateAt(stream.ended), StateAt(stream.ended)};
    for (const auto& [id, watch] : watches) window.first = std::min(window.first, watch.admitted);
    if (watches.size() < stream.creates.size()) window.first = 0;  // the end discards responses
    if (May(window, stream.login, {}, refusal) ||
        Justified(window, stream.ended, stream.login, {}, refusal)) {
      return;
    }
    return Fail("auth-refusal", stream.ended, "a stream was ended although its login was valid",
                window, stream.login, Describe(stream));
  }
  const Window last{states_.size() - 1, states_.size() - 1};
  if (stream.ended != 0) return;
  if (CommittedAt(last.last) + kRevokedWatchEnds > evidence_.history.settling_at) return;
  for (const auto& [id, watch] : watches) {
    // The run does not wait for a watch of the future.
    if (watch.spec->start > states_.back().revision) continue;
    if (May(last, stream.login, watch.needs, Verdict::kNone)) continue;
    Fail("auth-revoked", 0, fmt::format("watch {} is still open without the right", id), last,
         stream.login, Describe(stream));
  }
}

}  // namespace

void CheckAuth(const Evidence& evidence, Findings& findings, Coverage& coverage) {
  AuthChecker(evidence, findings, coverage).Check();
}

}  // namespace coppice::sim
