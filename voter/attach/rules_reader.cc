#include "voter/attach/rules_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>

#include "common/auth/rows.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr std::size_t kBatchPasswords = 2;  // each costs etcd a bcrypt hash

auto PermissionsOf(const auth::Role* role, bool with_rights) {
  std::set<std::tuple<std::string_view, std::string_view, auth::Right>> all;
  if (role == nullptr) return all;
  for (const auth::Permission& each : role->permissions) {
    all.emplace(each.key, each.range_end, with_rights ? each.right : auth::Right::kRead);
  }
  return all;
}

// Returns the names that a quick pass reads, and adds the other entries to `kept`.
template <typename Entry>
std::vector<std::string> NewOrRecent(const std::vector<std::string>& names,
                                     const std::vector<std::string>& recent,
                                     const auth::Table<Entry>& before, auth::Table<Entry>& kept) {
  std::vector<std::string> chosen;
  for (const std::string& name : names) {
    const auto old = before.find(name);
    if (old == before.end() || std::ranges::binary_search(recent, name)) {
      chosen.push_back(name);
    } else {
      kept.insert(*old);
    }
  }
  return chosen;
}

bool CanBeHeld(const auth::Rules& rules, std::string_view role) {
  return role == auth::kRoot || rules.FindRole(role) != nullptr;
}

}  // namespace

RulesDifference::RulesDifference(const auth::Rules& before, const auth::Rules& after) {
  for (const auto& [name, user] : *before.users) changes += after.users->contains(name) ? 0 : 1;
  for (const auto& [name, role] : *before.roles) changes += after.roles->contains(name) ? 0 : 1;
  for (const auto& [name, user] : *after.users) {
    const auth::User* const old = before.FindUser(name);
    std::uint64_t added = old == nullptr ? 1 + user->roles.size() : 0;
    if (old != nullptr) {
      for (const std::string& role : user->roles) added += old->HasRole(role) ? 0 : 1;
      for (const std::string& role : old->roles) {
        revoked = revoked || (!user->HasRole(role) && CanBeHeld(after, role));
      }
    }
    if (added > 0) users.emplace_back(name);
    changes += added;
  }
  for (const auto& [name, role] : *after.roles) {
    const auth::Role* const old = before.FindRole(name);
    if (old != nullptr && old->permissions == role->permissions) continue;
    const auto had = PermissionsOf(old, /*with_rights=*/true);
    std::uint64_t added = old == nullptr ? 1 : 0;
    for (const auto& each : PermissionsOf(role.get(), true)) added += had.contains(each) ? 0 : 1;
    revoked = revoked ||
              !std::ranges::includes(PermissionsOf(role.get(), false), PermissionsOf(old, false));
    if (added > 0) roles.emplace_back(name);
    changes += added;
  }
}

// `take` gets null if the user, role or password is gone.
template <typename Response, typename Request, typename Take>
void RulesReader::Ask(api::Method method, const Request& request, Take take) {
  const auto answered = [this, take](const Response* response) {
    --unanswered_;
    take(response);
  };
  const auto refused = [method, answered](const Status& status) {
    using api::EtcdError;
    const bool gone =
        (method == api::Method::kUserGet && IsError(status, EtcdError::kUserNotFound)) ||
        (method == api::Method::kRoleGet && IsError(status, EtcdError::kRoleNotFound)) ||
        (method == api::Method::kAuthenticate && status.code() != StatusCode::kUnavailable &&
         status.code() != StatusCode::kDeadlineExceeded);
    if (gone) answered(nullptr);
    return gone;
  };
  ++unanswered_;
  calls_.Ask<Response>(
      method, request, [answered](Response& response) { answered(&response); }, refused);
}

template <typename Entry>
void RulesReader::Put(auth::Table<Entry>& table, std::shared_ptr<const Entry> entry) {
  if (!table.contains(entry->name)) bytes_ += entry->bytes + auth::kRowOverhead;
  auth::PutEntry(table, std::move(entry));
  if (bytes_ <= auth::kRulesBytesMax) return;
  calls_.Fail(fmt::format("its users and roles exceed {} MiB", auth::kRulesBytesMax >> 20));
}

RulesReader::RulesReader(Context& context, Calls& calls, Plan plan)
    : context_(context),
      calls_(calls),
      plan_(std::move(plan)),
      before_(context.replica.rules),
      users_(std::make_shared<auth::Table<auth::User>>()),
      roles_(std::make_shared<auth::Table<auth::Role>>()),
      rules_{.enabled = plan_.enabled, .users = users_, .roles = roles_} {
  Ask<etcdserverpb::AuthUserListResponse>(
      api::Method::kUserList, etcdserverpb::AuthUserListRequest(), [this](const auto* list) {
        if (list != nullptr) left_.assign(list->users().begin(), list->users().end());
      });
  Ask<etcdserverpb::AuthRoleListResponse>(
      api::Method::kRoleList, etcdserverpb::AuthRoleListRequest(), [this](const auto* list) {
        if (list != nullptr) role_names_.assign(list->roles().begin(), list->roles().end());
      });
}

Time RulesReader::NextDeadline() const {
  if (unanswered_ > 0 || outcome_ != Outcome::kRunning || !calls_.failure().empty()) return kNever;
  return left_.empty() ? 0 : batch_at_;
}

void RulesReader::Step() {
  while (context_.now >= NextDeadline()) {
    if (stage_ == Stage::kNames || left_.empty()) {
      Advance();
      continue;
    }
    const std::size_t most = stage_ == Stage::kPasswords ? kBatchPasswords : kBatchEntries;
    // A quick pass is short, and the sooner it ends, the less likely it meets another change.
    if (plan_.full && left_.size() >= most) batch_at_ = context_.now + kBatchInterval;
    for (std::size_t i = 0; i < most && !left_.empty(); ++i, left_.pop_back()) {
      if (stage_ == Stage::kPasswords) {
        TryPassword(left_.back());
      } else {
        stage_ == Stage::kRoles ? ReadRole(left_.back()) : ReadUser(left_.back());
      }
    }
  }
}

void RulesReader::Advance() {
  switch (stage_) {
    case Stage::kNames:
      stage_ = Stage::kUsers;
      return ChooseEntries();
    case Stage::kUsers:
      stage_ = Stage::kRoles;
      return left_.swap(role_names_);
    case Stage::kRoles:
      stage_ = Stage::kRevision;
      return Ask<etcdserverpb::AuthStatusResponse>(
          api::Method::kAuthStatus, etcdserverpb::AuthStatusRequest(), [this](const auto* status) {
            if (status != nullptr)
              rules_.revision = std::max(status->authrevision(), plan_.revision);
          });
    case Stage::kRevision:
      stage_ = Stage::kHolders;
      return Judge();
    case Stage::kHolders:
      stage_ = Stage::kPasswords;
      for (const auto& [name, login] : context_.logins.by_user) left_.push_back(name);
      return;
    case Stage::kPasswords:
      outcome_ = Outcome::kUnexplained;
  }
}

void RulesReader::ChooseEntries() {
  auto users = NewOrRecent(left_, plan_.recent.users, *before_->users, *users_);
  auto roles = NewOrRecent(role_names_, plan_.recent.roles, *before_->roles, *roles_);
  plan_.full = plan_.full || users.size() + roles.size() > kBatchEntries;
  if (plan_.full) {
    users_->clear();
    return roles_->clear();
  }
  left_ = std::move(users);
  role_names_ = std::move(roles);
  for (const auto& [name, user] : *users_) bytes_ += user->bytes + auth::kRowOverhead;
  for (const auto& [name, role] : *roles_) bytes_ += role->bytes + auth::kRowOverhead;
}

void RulesReader::Judge() {
  const auto deleted = [this](const std::string& role) { return !CanBeHeld(rules_, role); };
  for (const auto& [name, user] : auth::Table<auth::User>(*users_)) {
    if (std::ranges::none_of(user->roles, deleted)) continue;
    auth::User edited = *user;
    std::erase_if(edited.roles, deleted);
    Put(*users_, auth::MakeUser(std::move(edited)));
  }
  difference_ = RulesDifference(*before_, rules_);
  const bool consistent = plan_.full && rules_.revision == plan_.revision;
  const std::uint64_t explained =
      before_->revision + difference_.changes + (consistent && difference_.revoked ? 1 : 0);
  if (explained == rules_.revision) {
    outcome_ = Outcome::kExplained;
  } else if (!plan_.full) {
    outcome_ = explained < plan_.revision ? Outcome::kMissed : Outcome::kRaced;
  } else if (!consistent) {
    rules_.revision = plan_.revision;
    // A user may have lost a role before it gained a permission, and must not get that permission.
    const auto grew = [this](const std::string& role) {
      return std::ranges::binary_search(difference_.roles, role);
    };
    for (const auto& [name, user] : *users_) {
      if (std::ranges::any_of(user->roles, grew)) left_.emplace_back(name);
    }
  }
}

// A user that is read for the second time keeps the roles that it had both times.
void RulesReader::ReadUser(const std::string& name) {
  etcdserverpb::AuthUserGetRequest request;
  request.set_name(name);
  const auto take = [this, name](const etcdserverpb::AuthUserGetResponse* response) {
    if (response == nullptr) return void(users_->erase(name));
    const auth::User* const first = rules_.FindUser(name);
    auth::User user{.name = name};
    for (const std::string& role : response->roles()) {
      if (first == nullptr || first->HasRole(role)) user.roles.push_back(role);
    }
    Put(*users_, auth::MakeUser(std::move(user)));
  };
  Ask<etcdserverpb::AuthUserGetResponse>(api::Method::kUserGet, request, take);
}

void RulesReader::ReadRole(const std::string& name) {
  etcdserverpb::AuthRoleGetRequest request;
  request.set_role(name);
  const auto take = [this, name](const etcdserverpb::AuthRoleGetResponse* response) {
    if (response == nullptr) return;
    auth::Role role{.name = name};
    for (const authpb::Permission& each : response->perm()) {
      role.permissions.push_back(
          {static_cast<auth::Right>(each.permtype()), each.key(), each.range_end()});
    }
    if (name == auth::kRoot) role.permissions.clear();  // etcd makes one up
    Put(*roles_, auth::MakeRole(std::move(role)));
  };
  Ask<etcdserverpb::AuthRoleGetResponse>(api::Method::kRoleGet, request, take);
}

void RulesReader::TryPassword(const std::string& name) {
  if (!context_.logins.Vouches(name)) return;
  etcdserverpb::AuthenticateRequest request;
  request.set_name(name);
  request.set_password(context_.logins.by_user[name].password);
  Ask<etcdserverpb::AuthenticateResponse>(api::Method::kAuthenticate, request,
                                          [this, name](const auto* accepted) {
                                            if (accepted == nullptr)
                                              context_.logins.by_user.erase(name);
                                          });
}

}  // namespace coppice::attach
