#include "common/api/authenticator.h"

#include <algorithm>
#include <span>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/own_request.h"
#include "common/auth/change.h"
#include "common/auth/jwt.h"
#include "common/auth/rows.h"
#include "common/auth/simple_token.h"
#include "common/base/log.h"
#include "common/base/rng.h"

namespace coppice::api {
namespace {

constexpr std::size_t kLoginBytesMax = 16U << 20;  // of the cache, which is emptied when it is full
constexpr std::size_t kLoginOverhead = 256;
constexpr std::size_t kSessionsPerReport = 8192;
constexpr int kReportsPerTick = 4;
constexpr int kAuditLinesPerSecond = 10;

// A report that fails is made again, so nobody waits for its answer.
class IgnoredAnswers final : public OwnAnswers {
  void OnAnswer(const Status& /*status*/, std::string_view /*response*/) override {}
};

std::string_view WithoutBearer(std::string_view token) {
  constexpr std::string_view kBearer = "Bearer ";
  return token.starts_with(kBearer) ? token.substr(kBearer.size()) : token;
}

Principal ScreenedPrincipal(std::string_view token, bool valid) {
  return {.token = valid ? token : "invalid", .by = io::AuthenticatedBy::kAcceptedToken};
}

// Empty if the cluster has no token key, and then no session is valid.
std::string PageSessionKey(const auth::Rules& rules, std::uint64_t cluster) {
  const std::string_view key = rules.TokenKeyFor(cluster);
  return key.empty() ? std::string() : auth::KeyedDigest(key, "status page");
}

}  // namespace

Authenticator::Authenticator(io::Loop& loop, Options options)
    : loop_(loop),
      options_(std::move(options)),
      verifier_(loop, options_.settings, options_.offload) {}

Authenticator::~Authenticator() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

std::uint64_t Authenticator::policy_version() const {
  const auth::Rules* const newest = rules();
  if (!auth::IsEnabled(newest)) return 0;
  return std::max(auth::PolicyVersion(newest), std::min(newest->revision, awaited_revision_) + 1);
}

bool Authenticator::Screen(Principal& principal) {
  if (!IsUnscreened(principal)) return true;
  const std::string_view token = WithoutBearer(principal.token);
  if (!auth::LooksLikeJwt(token)) {
    // Every node has the key of simple tokens, and checks their HMAC itself.
    if (options_.issues_tokens && AcceptsSimple())
      principal = ScreenedPrincipal(principal.token, true);
    return true;
  }
  if (!verifier_.has_keys()) return true;
  const std::optional<bool> valid = verifier_.Find(token);
  if (valid) principal = ScreenedPrincipal(principal.token, *valid);
  return valid.has_value();
}

void Authenticator::ScreenLater(std::string_view token, const io::Origin& origin,
                                std::function<bool()> awaited, Screened done) {
  verifier_.Add(
      WithoutBearer(token), origin,
      {std::move(awaited), [token, done = std::move(done)](std::optional<bool> valid) mutable {
         if (!valid) return done(ToStatus(EtcdError::kRequestTooManyRequests));
         done(ScreenedPrincipal(token, *valid));
       }});
}

// This does not ask whether authentication is on: the view that serves the request may be newer.
bool Authenticator::ScreenRequest(const Request& request, std::unique_ptr<Replier>& replier) {
  if (request.method == Method::kAuthenticate) return false;  // it needs no valid token
  Principal principal = request.principal;
  const bool known = Screen(principal);
  if (known && IsUnscreened(principal)) return false;
  const Replier* const waiting = replier.get();
  auto serve = [this, screened = request,
                to = std::move(replier)](const StatusOr<Principal>& caller) mutable {
    if (!caller.ok()) return to->FailNotProposed(caller.status());
    screened.principal = *caller;
    options_.node->Serve(screened, std::move(to));
  };
  if (known) {
    serve(principal);
    return true;
  }
  const auto awaited = [waiting] { return waiting->IsAwaited(); };
  ScreenLater(principal.token, request.origin, awaited, std::move(serve));
  return true;
}

bool Authenticator::Accepts(const Principal& principal) {
  if (principal.by == io::AuthenticatedBy::kAcceptedToken) return true;
  const std::string_view token = WithoutBearer(principal.token);
  return auth::LooksLikeJwt(token) ? verifier_.Find(token).value_or(false) : AcceptsSimple();
}

const auth::Access& Authenticator::Resolve(const auth::Rules& rules, const Principal& principal) {
  if (principal.by == io::AuthenticatedBy::kCluster) return unrestricted_;
  if (principal.token.empty()) {
    return scratch_ = principal.name.empty() ? auth::Access::Refusing(mvcc::Error::kUserEmpty)
                                             : auth::Access(rules, principal.name, principal.epoch);
  }
  Follow(rules);
  Login* const login = Accepts(principal) ? FindLogin(WithoutBearer(principal.token)) : nullptr;
  bool valid = login != nullptr;
  if (valid && login->jwt) {
    const std::int64_t now =
        options_.clock == nullptr ? INT64_MAX : options_.clock->UnixMicros() / kSecond;
    valid = now >= login->not_before && now < login->expires;
  }
  if (!valid) return scratch_ = auth::Access::Refusing(mvcc::Error::kInvalidToken);
  if (std::exchange(login->resolved_at, resolving_) != resolving_) {
    login->access = ResolveLogin(*login);
  }
  return login->access;
}

// Every change has an index of its own, also a tick.
void Authenticator::Follow(const auth::Rules& rules) {
  if (followed_.enabled && followed_.index == rules.index) return;
  if (followed_.token_key != rules.token_key) {
    logins_.clear();
    login_bytes_ = 0;
    uses_.clear();
  }
  followed_ = rules;
  ++resolving_;
}

// The caller has made sure of a JWT's signature.
Authenticator::Login* Authenticator::FindLogin(std::string_view token) {
  if (const auto found = logins_.find(ToAbsl(token)); found != logins_.end()) return &found->second;
  Login login;
  login.jwt = auth::LooksLikeJwt(token);
  if (login.jwt) {
    auth::JwtClaims claims;
    if (!auth::ReadJwtClaims(token, claims)) return nullptr;
    login.user = std::move(claims.user);
    login.epoch = claims.revision;
    login.not_before = claims.not_before;
    login.expires = claims.expires;
  } else {
    auth::SimpleToken simple;
    const std::string_view key = followed_.TokenKeyFor(options_.cluster_id());
    if (!auth::DecodeSimpleToken(token, key, simple)) return nullptr;
    login.user = std::move(simple.user);
    login.epoch = simple.epoch;
    login.session = simple.session;
  }
  if (login_bytes_ > kLoginBytesMax) {
    logins_.clear();
    login_bytes_ = 0;
  }
  login_bytes_ += 2 * token.size() + kLoginOverhead;
  return &logins_.emplace(std::string(token), std::move(login)).first->second;
}

// This runs at a token's first use after each tick, which is the use that has to be reported.
auth::Access Authenticator::ResolveLogin(const Login& login) {
  const auth::User* const user = followed_.FindUser(login.user);
  const std::uint64_t epoch = user == nullptr ? 0 : followed_.EpochOf(*user);
  const bool valid = login.jwt ? login.epoch >= epoch
                               : login.epoch == epoch && followed_.sessions->IsLive(login.session);
  if (user == nullptr || !valid) return auth::Access::Refusing(mvcc::Error::kInvalidToken);
  if (!login.jwt && followed_.sessions->LastUse(login.session) < followed_.sessions->clock) {
    NoteUse(login.session);
  }
  return {followed_, login.user, epoch};
}

mvcc::Actor Authenticator::ActorOf(const auth::Rules* rules, const Principal& principal) {
  if (!auth::IsEnabled(rules)) return {};
  if (principal.by == io::AuthenticatedBy::kCluster) return {mvcc::Actor::Kind::kCluster};
  const auth::User* const user = Resolve(*rules, principal).user();
  if (user == nullptr) return {};
  const bool by_certificate = principal.token.empty() && principal.epoch == 0;
  return {mvcc::Actor::Kind::kUser, user->name, by_certificate ? 0 : rules->EpochOf(*user)};
}

std::shared_ptr<void> Authenticator::Hold(std::string_view token) {
  const Login* const login = FindLogin(WithoutBearer(token));
  if (login == nullptr) return nullptr;
  // A JWT from newer rules may belong to a password that this node does not know yet.
  if (login->jwt && login->epoch > followed_.revision) {
    awaited_revision_ = std::max(awaited_revision_, login->epoch);
    return nullptr;
  }
  Use* const use = login->jwt ? nullptr : NoteUse(login->session);
  if (use == nullptr) return std::make_shared<char>();
  std::shared_ptr<void> holder = use->holder.lock();
  if (holder == nullptr) use->holder = holder = std::make_shared<char>();
  return holder;
}

std::optional<std::uint64_t> Authenticator::ContinueSession(const auth::Rules& rules,
                                                            std::string_view user,
                                                            std::string_view token) {
  token = WithoutBearer(token);
  if (token.empty() || auth::LooksLikeJwt(token)) return std::nullopt;
  Follow(rules);
  const Login* const login = FindLogin(token);
  if (login == nullptr || login->user != user ||
      !rules.sessions->CanContinue(login->session, auth::TtlSeconds(settings().token_ttl)) ||
      ResolveLogin(*login).user() == nullptr) {
    return std::nullopt;
  }
  return login->session;
}

StatusOr<std::string> Authenticator::NewPageSession(std::string_view user) const {
  const auth::Rules* const newest = rules();
  const auth::User* const found = auth::IsEnabled(newest) ? newest->FindUser(user) : nullptr;
  const std::string key = found == nullptr ? "" : PageSessionKey(*newest, options_.cluster_id());
  if (key.empty()) {
    return MakeStatus(StatusCode::kUnavailable,
                      "coppice: this node lacks the user or the token key; try again");
  }
  // The number only tells sessions apart, so it need not be secret.
  const auto number = static_cast<std::uint32_t>(Mix64(static_cast<std::uint64_t>(loop_.now())));
  return auth::EncodeSimpleToken(
      {found->name, newest->EpochOf(*found), newest->sessions->NewSession(number)}, key);
}

std::optional<mvcc::Error> Authenticator::CheckPageSession(std::string_view token,
                                                           Clearance clearance) {
  const auth::Rules* const newest = rules();
  auth::SimpleToken session;
  if (!auth::IsEnabled(newest) ||
      !auth::DecodeSimpleToken(WithoutBearer(token), PageSessionKey(*newest, options_.cluster_id()),
                               session)) {
    return std::nullopt;
  }
  Follow(*newest);
  Login login;
  login.user = std::move(session.user);
  login.epoch = session.epoch;
  login.session = session.session;
  return CheckClearance(ResolveLogin(login), clearance);
}

Authenticator::Use* Authenticator::NoteUse(std::uint64_t session) {
  if (uses_.size() >= auth::kRenewedSessionsMax && !uses_.contains(session)) return nullptr;
  Use& use = uses_[session];
  use.clock = std::max(use.clock, followed_.sessions->clock);
  ArmTimer();
  return &use;
}

void Authenticator::ArmTimer() {
  if (timer_ != 0 || uses_.empty()) return;
  timer_ = loop_.RunAt(loop_.now() + followed_.sessions->step * kSecond / kReportsPerTick, [this] {
    timer_ = 0;
    ReportUses();
    ArmTimer();
  });
}

void Authenticator::ReportUses() {
  const auth::Rules* const newest = rules();
  if (!auth::IsEnabled(newest)) return uses_.clear();
  Follow(*newest);
  const auth::Sessions& sessions = *followed_.sessions;
  std::vector<std::uint64_t> due;
  for (auto it = uses_.begin(); it != uses_.end();) {
    const bool held = !it->second.holder.expired();
    if (held) it->second.clock = sessions.clock;
    const std::uint32_t last_use = sessions.LastUse(it->first);
    const bool renewed = last_use >= it->second.clock;
    if (last_use < sessions.oldest || (renewed && !held)) {
      it = uses_.erase(it);
      continue;
    }
    if (!renewed) due.push_back(it->first);
    ++it;
  }
  static IgnoredAnswers ignored;
  for (std::span<const std::uint64_t> left = due; !left.empty();) {
    const std::size_t count = std::min(left.size(), kSessionsPerReport);
    Request report;
    report.method = Method::kSessionsUsed;
    report.principal = kClusterPrincipal;
    report.deadline = loop_.now() + sessions.step * kSecond;
    MakeOwnRequest(*options_.node, report, auth::EncodeSessionIds(left.first(count)), ignored);
    left = left.subspan(count);
  }
}

Status Authenticator::Refuse(mvcc::Error error, const Principal& principal,
                             const io::Activity& activity) {
  Status why = ToStatus(error);
  std::string who = "an anonymous client";
  if (!principal.token.empty()) {
    const auto found = logins_.find(ToAbsl(WithoutBearer(principal.token)));
    who = found == logins_.end() ? "an unknown token" : "user " + auth::Quoted(found->second.user);
  } else if (!principal.name.empty()) {
    who = "user " + auth::Quoted(principal.name);
  }
  Audit(activity, who, why);
  return why;
}

void Authenticator::Audit(const io::Activity& activity, std::string_view who, const Status& why) {
  if (loop_.now() >= audit_until_) {
    audit_until_ = loop_.now() + kSecond;
    audit_lines_left_ = kAuditLinesPerSecond;
  }
  if (audit_lines_left_ == 0) {
    ++unlogged_;
    return;
  }
  --audit_lines_left_;
  if (unlogged_ != 0) {
    COPPICE_LOG(kWarn, "audit: {} more refusals were not logged", unlogged_);
    unlogged_ = 0;
  }
  COPPICE_LOG(kWarn, "audit: refused {} by {} from {}: {}", activity.what, who,
              activity.origin.ToString(), MessageOf(why));
}

mvcc::Error CheckClearance(const auth::Access& access, Clearance clearance) {
  switch (clearance) {
    case Clearance::kAnyone:
      return access.CheckAnyone();
    case Clearance::kUser:
    case Clearance::kByRequest:
      return access.CheckUser();
    case Clearance::kRoot:
      return access.CheckRoot();
    case Clearance::kCluster:
      break;
  }
  return access.CheckCluster();
}

}  // namespace coppice::api
