#include "voter/attach/users.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>
#include <vector>

#include "common/auth/rows.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr int kReadsInFlight = 16;

// One fact about the rules that a single change can add: a user, a role, a grant or a permission.
using RuleFact = std::tuple<char, std::string_view, std::string_view, std::string_view, int>;

std::set<RuleFact> RuleFactsOf(const auth::Rules& rules, bool with_rights) {
  std::set<RuleFact> facts;
  for (const auto& [name, user] : *rules.users) {
    facts.emplace('u', name, "", "", 0);
    for (const std::string& role : user->roles) facts.emplace('g', name, role, "", 0);
  }
  for (const auto& [name, role] : *rules.roles) {
    facts.emplace('r', name, "", "", 0);
    for (const auth::Permission& each : role->permissions) {
      facts.emplace('p', name, each.key, each.range_end,
                    with_rights ? static_cast<int>(each.right) : 0);
    }
  }
  return facts;
}

}  // namespace

auth::Change ImportOf(const auth::Rules& rules) {
  auth::Change change{.kind = auth::Change::Kind::kImport};
  for (const auto& [name, user] : *rules.users) change.users.push_back(auth::EncodeUser(*user));
  for (const auto& [name, role] : *rules.roles) change.roles.push_back(auth::EncodeRole(*role));
  change.revision = rules.revision;
  change.enabled = rules.enabled;
  return change;
}

// Each addition took a change of its own. One deletion can remove any number of facts.
bool MayHidePasswordChange(const auth::Rules& before, const auth::Rules& after) {
  const std::set<RuleFact> had = RuleFactsOf(before, /*with_rights=*/true);
  std::uint64_t visible = 0;
  for (const RuleFact& fact : RuleFactsOf(after, /*with_rights=*/true)) {
    visible += had.contains(fact) ? 0 : 1;
  }
  if (!std::ranges::includes(RuleFactsOf(after, false), RuleFactsOf(before, false))) ++visible;
  return before.revision + visible != after.revision;
}

struct Users::Reading {
  auth::Rules rules;
  std::shared_ptr<auth::Table<auth::User>> users = std::make_shared<auth::Table<auth::User>>();
  std::shared_ptr<auth::Table<auth::Role>> roles = std::make_shared<auth::Table<auth::Role>>();
  std::vector<std::string> user_names;  // that are left to read
  std::vector<std::string> role_names;
  int readers = kReadsInFlight;
  std::size_t bytes = 0;
};

// A poll does not wait for the one before, as etcd loses requests when its leader fails.
Time Users::NextDeadline() const {
  if (phase_ != Phase::kPolling) return kNever;
  return !waiting_.empty() && answered_ == polls_ ? 0 : poll_at_;
}

void Users::Step(Proposer& log) {
  if (phase_ == Phase::kImporting && log.idle()) {
    if (import_) return log.Propose(auth::EncodeChange(*std::exchange(import_, std::nullopt)));
    phase_ = Phase::kPolling;
    poll_at_ = 0;
  }
  if (context_.now >= NextDeadline()) Poll();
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
        TakePoll(number, sent_at, status.enabled(),
                 std::max<std::uint64_t>(status.authrevision(), 1));
      },
      [this, number](const Status& /*status*/) { return number <= answered_; });
}

void Users::TakePoll(std::uint64_t number, Time sent_at, bool enabled, std::uint64_t revision) {
  if (number <= answered_ || context_.replica.mode() == mvcc::AttachMode::kOwn) return;
  answered_ = number;
  const auth::Rules& ours = *context_.replica.rules;
  if (revision == ours.revision && enabled == ours.enabled) {
    fresh_until_ = sent_at + kAgeMax;
    return Release(number);
  }
  if (revision < ours.revision) return calls_.Diverge("etcd's auth revision went back");
  answered_ = polls_;
  phase_ = Phase::kReading;
  const auto reading = std::make_shared<Reading>();
  reading->rules.enabled = enabled;
  reading->rules.revision = revision;
  Read(reading);
}

void Users::Read(const std::shared_ptr<Reading>& reading) {
  const auto take_roles = [this, reading](etcdserverpb::AuthRoleListResponse& list) {
    reading->role_names.assign(list.roles().begin(), list.roles().end());
    for (int i = 0; i < kReadsInFlight; ++i) ReadNext(reading);
  };
  calls_.Ask<etcdserverpb::AuthUserListResponse>(
      api::Method::kUserList, etcdserverpb::AuthUserListRequest(),
      [this, reading, take_roles](auto& list) {
        reading->user_names.assign(list.users().begin(), list.users().end());
        calls_.Ask<etcdserverpb::AuthRoleListResponse>(
            api::Method::kRoleList, etcdserverpb::AuthRoleListRequest(), take_roles);
      });
}

// One that is deleted meanwhile is left out; Finish then finds a newer revision.
void Users::ReadNext(const std::shared_ptr<Reading>& reading) {
  std::vector<std::string>& names =
      reading->user_names.empty() ? reading->role_names : reading->user_names;
  if (names.empty()) return --reading->readers == 0 ? Finish(*reading) : void();
  const std::string name = std::move(names.back());
  names.pop_back();
  const auto gone = [this, reading](const Status& status) {
    const bool deleted = IsError(status, api::EtcdError::kUserNotFound) ||
                         IsError(status, api::EtcdError::kRoleNotFound);
    if (deleted) ReadNext(reading);
    return deleted;
  };
  const auto add = [this, reading](auto& table, auto entry) {
    reading->bytes += entry->bytes + auth::kRowOverhead;
    auth::PutEntry(table, std::move(entry));
    if (reading->bytes <= auth::kRulesBytesMax) return ReadNext(reading);
    calls_.Fail(fmt::format("its users and roles exceed {} MiB", auth::kRulesBytesMax >> 20));
  };
  if (&names == &reading->user_names) {
    etcdserverpb::AuthUserGetRequest request;
    request.set_name(name);
    const auto take = [reading, add, name](etcdserverpb::AuthUserGetResponse& user) {
      add(*reading->users,
          auth::MakeUser({.name = name, .roles = {user.roles().begin(), user.roles().end()}}));
    };
    return calls_.Ask<etcdserverpb::AuthUserGetResponse>(api::Method::kUserGet, request, take,
                                                         gone);
  }
  etcdserverpb::AuthRoleGetRequest request;
  request.set_role(name);
  const auto take = [reading, add, name](etcdserverpb::AuthRoleGetResponse& response) {
    auth::Role role{.name = name};
    if (name == auth::kRoot) response.clear_perm();  // etcd makes one up
    for (const authpb::Permission& each : response.perm()) {
      role.permissions.push_back(
          {static_cast<auth::Right>(each.permtype()), each.key(), each.range_end()});
    }
    add(*reading->roles, auth::MakeRole(std::move(role)));
  };
  calls_.Ask<etcdserverpb::AuthRoleGetResponse>(api::Method::kRoleGet, request, take, gone);
}

// What was read is one state of etcd's only if the revision has stayed the same.
void Users::Finish(const Reading& reading) {
  auth::Rules read = reading.rules;
  read.users = reading.users;
  read.roles = reading.roles;
  calls_.Ask<etcdserverpb::AuthStatusResponse>(
      api::Method::kAuthStatus, etcdserverpb::AuthStatusRequest(), [this, read](auto& status) {
        phase_ = Phase::kImporting;
        if (std::max<std::uint64_t>(status.authrevision(), 1) != read.revision) return;
        import_ = ImportOf(read);
        import_->no_password = true;
        import_->ends_logins = read.enabled && MayHidePasswordChange(*context_.replica.rules, read);
      });
}

}  // namespace coppice::attach
