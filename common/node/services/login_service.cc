#include "common/node/services/login_service.h"

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/wire/parse.h"
#include "common/auth/change.h"
#include "common/auth/jwt.h"
#include "common/auth/password.h"
#include "common/auth/rows.h"
#include "common/auth/simple_token.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

constexpr std::size_t kRememberedLoginsMax = 1U << 17;  // more users than the rules can hold
constexpr std::size_t kComparedPasswordBytes = 72;      // bcrypt ignores the rest
constexpr std::size_t kSimpleTokenBytesMax = 2 * auth::kNameBytesMax;

}  // namespace

struct LoginService::Attempt {
  std::string user;
  std::string password;
  io::Activity activity;
  std::string previous_token{};  // the one that came with the request, if any
  // From the rules that the round confirmed. An unknown user has no hash.
  std::string hash{};
  std::uint64_t epoch = 0;
  std::uint64_t revision = 0;
  std::string digest{};
  bool correct = false;
  bool by_etcd = false;  // the attached etcd has accepted the password
  StatusOr<std::string> token = std::string();
};

void LoginService::Register(MethodTable& table) {
  table.Add<&LoginService::Authenticate>(api::Method::kAuthenticate, *this);
  table.Add<&LoginService::SessionsUsed>(api::Method::kSessionsUsed, *this, Runs::kAtLeader);
}

void LoginService::Authenticate(const api::Request& request, const pb::AuthenticateRequest& parsed,
                                std::unique_ptr<api::Replier> replier) {
  const auto attempt = std::make_shared<Attempt>(
      Attempt{parsed.name().substr(0, auth::kNameBytesMax + 1),
              parsed.password().substr(0, kComparedPasswordBytes), api::ActivityOf(request)});
  attempt->previous_token = request.principal.token.substr(0, kSimpleTokenBytesMax);
  if (state_.facts()->attached) {
    return AskEtcd(request, attempt, *state_.view().rules, std::move(replier));
  }
  api::Request round = request;
  round.principal = api::kClusterPrincipal;  // a login needs no valid token
  round.consistency.mode = ReadMode::kLinearizable;
  Question verify = [this, request, attempt](const mvcc::ReadView& view,
                                             std::unique_ptr<api::Replier> to,
                                             const api::Served& /*served*/) {
    if (mvcc::IsAttached(view.attachment)) {
      return AskEtcd(request, attempt, *view.rules, std::move(to));
    }
    Verify(attempt, *view.rules, std::move(to));
  };
  state_.Read(round, std::move(verify), std::move(replier));
}

// The answer comes once the rules are as new as etcd's. If they have changed meanwhile, so may
// the password.
void LoginService::AskEtcd(const api::Request& request, const AttemptPtr& attempt,
                           const auth::Rules& rules, std::unique_ptr<api::Replier> replier) {
  const auto issue = [this, request, attempt, revision = rules.revision](
                         std::string_view /*response*/, std::unique_ptr<api::Replier> to) {
    const auth::Rules& newest = *state_.view().rules;
    const auth::User* const user = newest.FindUser(attempt->user);
    if (user == nullptr || newest.EpochOf(*user) > revision ||
        newest.TokenKeyFor(state_.facts()->cluster_id).empty()) {
      return state_.Park(request, std::move(to));
    }
    attempt->by_etcd = true;
    Verify(attempt, newest, std::move(to));
  };
  state_.etcd().Pass(request, std::move(replier), issue);
}

void LoginService::Verify(const AttemptPtr& attempt, const auth::Rules& rules,
                          std::unique_ptr<api::Replier> replier) {
  if (!rules.enabled) return replier->Fail(api::ToStatus(api::EtcdError::kAuthNotEnabled));
  if (const auth::User* const user = rules.FindUser(attempt->user)) {
    if (user->no_password && !attempt->by_etcd) {
      const Status why =
          MakeStatus(StatusCode::kUnknown,
                     "auth: authentication failed, password was given for no password user");
      return Reject(*attempt, why, *replier);
    }
    attempt->hash = user->password;
    attempt->epoch = rules.EpochOf(*user);
    attempt->revision = rules.revision;
  }
  if (digest_key_.empty()) digest_key_ = host_->RandomBytes(auth::kTokenKeyBytes);
  attempt->digest =
      auth::KeyedDigest(auth::KeyedDigest(digest_key_, attempt->hash), attempt->password);
  const auth::Settings& settings = state_.authenticator().settings();
  PasswordWork::Steps steps;
  // A login that waited behind an identical one needs no hash of its own.
  steps.key = attempt->digest;
  steps.begin = [this, attempt] {
    attempt->correct = attempt->by_etcd || remembered_.contains(attempt->digest);
  };
  steps.begin();
  // Only while the queue is empty: otherwise a guess would be told apart without costing a hash.
  if (attempt->correct && settings.jwt == nullptr && work_.idle())
    return Finish(*attempt, *replier);
  steps.work = [attempt, settings, &clock = host_->clock()] {
    attempt->correct = attempt->correct ||
                       auth::VerifyPassword(attempt->password, attempt->hash, settings.bcrypt_cost);
    if (!attempt->correct || settings.jwt == nullptr) return;
    attempt->token =
        settings.jwt->Sign(attempt->user, attempt->revision, clock.UnixMicros() / kSecond);
  };
  steps.done = [this, attempt](std::unique_ptr<api::Replier> to) { Finish(*attempt, *to); };
  work_.Add(attempt->activity.origin, std::move(replier), std::move(steps));
}

void LoginService::Finish(Attempt& attempt, api::Replier& replier) {
  const mvcc::ReadView& view = state_.view();
  const auth::Rules& rules = *view.rules;
  if (!rules.enabled) return replier.Fail(api::ToStatus(api::EtcdError::kAuthNotEnabled));
  const auth::User* const user = rules.FindUser(attempt.user);
  if (!attempt.correct || user == nullptr || user->password != attempt.hash) {
    return Reject(attempt, api::ToStatus(api::EtcdError::kAuthFailed), replier);
  }
  if (rules.EpochOf(*user) != attempt.epoch) {
    return replier.Fail(MakeStatus(StatusCode::kUnavailable,
                                   "coppice: the user changed during the login; try again"));
  }
  if (remembered_.size() >= kRememberedLoginsMax) remembered_.clear();
  if (!attempt.by_etcd) remembered_.insert(attempt.digest);
  if (state_.authenticator().settings().jwt == nullptr)
    attempt.token = NewSimpleToken(attempt, rules);
  if (!attempt.token.ok()) return replier.Fail(attempt.token.status());
  etcdserverpb::AuthenticateResponse response;
  FillHeader(*state_.facts(), view, *response.mutable_header());
  response.set_token(*attempt.token);
  Reply(replier, response, ServedBy(*state_.facts()));
}

void LoginService::Reject(const Attempt& attempt, const Status& why, api::Replier& replier) {
  // An unknown name is not logged, as it may be a password that was typed into the wrong field.
  const bool known = state_.view().rules->FindUser(attempt.user) != nullptr;
  state_.authenticator().Audit(
      attempt.activity, known ? "user " + auth::Quoted(attempt.user) : "an unknown user", why);
  replier.Fail(why);
}

StatusOr<std::string> LoginService::NewSimpleToken(const Attempt& attempt,
                                                   const auth::Rules& rules) {
  const std::string_view key = rules.TokenKeyFor(state_.facts()->cluster_id);
  if (key.empty()) {
    return MakeStatus(StatusCode::kUnavailable,
                      "coppice: the restored cluster has no token key yet; try again");
  }
  // The Go client logs in before every stream and sends its token along. With a new session each
  // time, a fleet would fill the table of sessions.
  std::optional<std::uint64_t> session =
      state_.authenticator().ContinueSession(rules, attempt.user, attempt.previous_token);
  if (!session) session = rules.sessions->NewSession(static_cast<std::uint32_t>(host_->RandomId()));
  return auth::EncodeSimpleToken({attempt.user, attempt.epoch, *session}, key);
}

void LoginService::SessionsUsed(const api::Request& request,
                                std::unique_ptr<api::Replier> replier) {
  std::vector<std::uint64_t> sessions;
  if (!auth::DecodeSessionIds(request.bytes, sessions)) {
    return replier->Fail(api::Malformed("list of sessions"));
  }
  state_.core().Send(SessionsInUse{std::move(sessions)});
  replier->Ok({}, ServedBy(*state_.facts()));
}

}  // namespace coppice::node
