#include "voter/attach/users.h"

#include <algorithm>
#include <memory>

#include "common/auth/rows.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr int kQuickPassesMax = 3;
constexpr int kSessionsBehindMax = 3;
constexpr std::size_t kRememberedUsersMax = 1000;
constexpr std::size_t kHashedPasswordBytes = 72;  // bcrypt ignores the rest
constexpr Micros kLoginWaitMax = kSecond;

}  // namespace

auth::Change ImportOf(const auth::Rules& rules) {
  auth::Change change{.kind = auth::Change::Kind::kImport};
  for (const auto& [name, user] : *rules.users) change.users.push_back(auth::EncodeUser(*user));
  for (const auto& [name, role] : *rules.roles) change.roles.push_back(auth::EncodeRole(*role));
  change.revision = rules.revision;
  change.enabled = rules.enabled;
  return change;
}

void Users::LoggedIn(const std::string& request, std::function<void()> done) {
  auto& known = context_.logins.by_user;
  etcdserverpb::AuthenticateRequest parsed;
  if (parsed.ParseFromString(request) &&
      (known.size() < kRememberedUsersMax || known.contains(parsed.name()))) {
    const Logins::Login login{parsed.password().substr(0, kHashedPasswordBytes), context_.now};
    Logins::Login& last = known.try_emplace(parsed.name(), login).first->second;
    if (last.password != login.password) last = login;
  }
  const auto once = [left = std::make_shared<std::function<void()>>(std::move(done))] {
    if (*left) std::exchange(*left, nullptr)();
  };
  Refresh(once);
  calls_.After(kLoginWaitMax, once);
}

// A poll does not wait for the one before, as etcd loses requests when its leader fails.
Time Users::PollDue() const {
  if (importing_) return kNever;
  const bool wanted = !reader_ && answered_ == polls_ && (behind_ || !waiting_.empty());
  return wanted ? std::min(poll_at_, behind_ ? pass_at_ : 0) : poll_at_;
}

Time Users::NextDeadline() const {
  return std::min(PollDue(), reader_ ? reader_->NextDeadline() : kNever);
}

void Users::Step(Proposer& log) {
  verified_ = true;
  if (const auto early = std::exchange(early_, std::nullopt)) TakePoll(*early);
  if (importing_ && log.idle()) {
    importing_ = behind_ = false;
    context_.sessions_behind = 0;
    poll_at_ = fresh_ ? poll_at_ : 0;
    Release(cause_.number);
  }
  if (reader_) reader_->Step();
  if (reader_ && reader_->outcome() != RulesReader::Outcome::kRunning && log.idle()) EndPass(log);
  if (context_.now >= PollDue()) Poll();
}

void Users::Release(std::uint64_t number) {
  while (!waiting_.empty() && waiting_.begin()->first <= number) {
    waiting_.extract(waiting_.begin()).mapped()();
  }
}

void Users::Poll() {
  poll_at_ = context_.now + kPollInterval;
  const std::uint64_t number = ++polls_;
  calls_.Ask<etcdserverpb::AuthStatusResponse>(
      api::Method::kAuthStatus, etcdserverpb::AuthStatusRequest(),
      [this, number, sent_at = context_.now](auto& status) {
        TakePoll(
            {number, sent_at, status.enabled(), std::max<std::uint64_t>(status.authrevision(), 1)});
      },
      [this, number](const Status& /*status*/) { return !verified_ || number <= answered_; });
}

void Users::TakePoll(const Polled& polled) {
  if (!verified_) {
    early_ = polled;
    return;
  }
  if (polled.number <= answered_ || context_.replica.mode() == mvcc::AttachMode::kOwn) return;
  answered_ = polled.number;
  const auth::Rules& ours = *context_.replica.rules;
  if (polled.revision < ours.revision) return calls_.Diverge("etcd's auth revision went back");
  const bool switched = polled.enabled != ours.enabled;
  if (polled.revision == ours.revision && !switched) {
    if (reader_) return;
    fresh_ = true;
    context_.rules_trusted_until = polled.sent_at + Calls::kTimeout;
    behind_ = false;
    context_.sessions_behind = 0;
    context_.logins.settled_at = polled.sent_at;
    return Release(polled.number);
  }
  if (!std::exchange(behind_, true)) ++context_.sessions_behind;
  fresh_ = !switched && (!ours.enabled || context_.sessions_behind <= kSessionsBehindMax);
  context_.rules_trusted_until = fresh_ ? polled.sent_at + Calls::kTimeout : 0;
  if (reader_ || context_.now < pass_at_) return;
  cause_ = polled;
  // Only while authentication is off can the role root be deleted, which a quick pass overlooks.
  const bool full = failed_passes_ >= kQuickPassesMax || (switched && polled.enabled);
  reader_.emplace(context_, calls_,
                  RulesReader::Plan{polled.enabled, polled.revision, full, recent_});
}

void Users::EndPass(Proposer& log) {
  using Outcome = RulesReader::Outcome;
  const Outcome outcome = reader_->outcome();
  if (outcome == Outcome::kRaced || outcome == Outcome::kMissed) {
    failed_passes_ += outcome == Outcome::kRaced ? 1 : kQuickPassesMax;
  } else if (reader_->before().revision == context_.replica.rules->revision) {
    const auth::Rules& rules = reader_->rules();
    auth::Change change = ImportOf(rules);
    change.no_password = true;
    if (outcome == Outcome::kUnexplained && rules.enabled) EndLogins(rules, change);
    Logins& logins = context_.logins;
    logins.settled_at = outcome == Outcome::kUnexplained ? context_.now : cause_.sent_at;
    std::erase_if(logins.by_user,
                  [&rules](const auto& each) { return rules.FindUser(each.first) == nullptr; });
    log.Propose(auth::EncodeChange(change));
    importing_ = true;
    answered_ = polls_;
    failed_passes_ = 0;
    recent_ = reader_->difference();
    if (recent_.changes > RulesReader::kBatchEntries / 2) recent_ = {};
  }
  reader_.reset();
  pass_at_ = context_.now + RulesReader::kBatchInterval;
}

// Any password may have changed, except those that etcd has just accepted again.
void Users::EndLogins(const auth::Rules& rules, auth::Change& change) {
  std::uint64_t position = 0;
  for (const auto& [name, user] : *rules.users) {
    ++position;
    if (!context_.logins.Vouches(name)) change.used.push_back(position);
  }
}

}  // namespace coppice::attach
