#include "test/sim/clients/administrator.h"

#include <fmt/format.h>

#include <iterator>
#include <utility>

#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::sim {
namespace {

using namespace std::string_view_literals;
using AdminStep = Administrator::Step;
using AdminSteps = Administrator::Steps;

constexpr std::uint64_t kStreamAdministrator = 5000;
constexpr Micros kChangeTimeout = 1500 * kMillisecond;
constexpr std::size_t kUndoMax = 3;
constexpr int kRoles = 4;

struct Grant {
  int role = 0;
  authpb::Permission::Type type = authpb::Permission::READ;
  std::string_view key;
  std::string_view end;
};
// Transactions compare their tag, which starts with '@'. Roles 2 and 3 together cover the prefix.
constexpr Grant kGrants[] = {
    {0, authpb::Permission::READWRITE, "k", "\0"sv}, {0, authpb::Permission::READ, "@", "A"},
    {1, authpb::Permission::READWRITE, "k/0", ""},   {1, authpb::Permission::READWRITE, "k/1", ""},
    {1, authpb::Permission::WRITE, "k/2", "k/6"},    {2, authpb::Permission::READWRITE, "k", "k/2"},
    {2, authpb::Permission::READ, "k/2", "k/5"},     {3, authpb::Permission::READ, "k/5", "l"},
};
struct Holder {
  int user = 0;
  int role = 0;
};
constexpr Holder kHolders[] = {{0, 0}, {1, 1}, {2, 2}, {2, 3}, {3, 0}, {3, 1}};

std::string RoleName(int role) {
  return fmt::format("r{}", role);
}

// Most requests of the Auth service are one or two strings.
AdminStep Named(std::string method, std::string_view first, std::string_view second = {}) {
  AdminStep step{std::move(method)};
  PutBytesField(step.request, 1, first);
  if (!second.empty()) PutBytesField(step.request, 2, second);
  return step;
}

AdminStep GrantPermission(const Grant& grant) {
  etcdserverpb::AuthRoleGrantPermissionRequest request;
  request.set_name(RoleName(grant.role));
  request.mutable_perm()->set_permtype(grant.type);
  request.mutable_perm()->set_key(std::string(grant.key));
  request.mutable_perm()->set_range_end(std::string(grant.end));
  return {"RoleGrantPermission", request.SerializeAsString()};
}

AdminStep RevokePermission(const Grant& grant) {
  AdminStep step = Named("RoleRevokePermission", RoleName(grant.role), grant.key);
  PutBytesField(step.request, 3, grant.end);
  return step;
}

AdminStep GrantRole(const Holder& holder) {
  return Named("UserGrantRole", UserName(holder.user), RoleName(holder.role));
}

AdminSteps CreateRole(int role, bool with_holders) {
  AdminSteps steps = {Named("RoleAdd", RoleName(role))};
  for (const Grant& grant : kGrants) {
    if (grant.role == role) steps.push_back(GrantPermission(grant));
  }
  for (const Holder& holder : kHolders) {
    if (with_holders && holder.role == role) steps.push_back(GrantRole(holder));
  }
  return steps;
}

AdminSteps CreateUser(int user) {
  AdminSteps steps = {Named("UserAdd", UserName(user), PasswordOf(UserName(user), false))};
  for (const Holder& holder : kHolders) {
    if (holder.user == user) steps.push_back(GrantRole(holder));
  }
  return steps;
}

}  // namespace

std::string UserName(int user) {
  return fmt::format("u{}", user);
}

Administrator::Administrator(ClientWorld& world, Shared& shared, Account& root)
    : world_(world),
      shared_(shared),
      root_(root),
      rng_(shared.options.seed, kStreamAdministrator) {}

void Administrator::Start() {
  enable_at_ = world_.TrueNow() + shared_.options.auth.enable_after;
  Queue({Named("UserAdd", "root", PasswordOf("root", false)),
         Named("UserGrantRole", "root", "root")});
  for (int role = 0; role < kRoles; ++role) Queue(CreateRole(role, /*with_holders=*/false));
  for (int user = 0; user < kUsers; ++user) Queue(CreateUser(user));
  Next();
}

void Administrator::Disturb() {
  Grant grant = kGrants[rng_.Below(std::size(kGrants))];
  const Holder holder = kHolders[rng_.Below(std::size(kHolders))];
  const std::string user = UserName(holder.user);
  const auto change = [this](AdminStep step, AdminSteps undo) {
    queue_.push_back(std::move(step));
    if (!undo.empty()) undo_.push_back(std::move(undo));
  };
  const std::uint64_t choice = rng_.Below(100);
  if (choice < 25) {
    change(RevokePermission(grant), {GrantPermission(grant)});
  } else if (choice < 50) {
    change(Named("UserRevokeRole", user, RoleName(holder.role)), {GrantRole(holder)});
  } else if (choice < 60) {
    const AdminStep undo = GrantPermission(grant);
    grant.type = rng_.Chance(0.5) ? authpb::Permission::READ : authpb::Permission::WRITE;
    change(GrantPermission(grant), {undo});
  } else if (choice < 68) {
    const std::string role = rng_.Chance(0.5) ? "root" : RoleName(0);
    change(Named("UserGrantRole", UserName(1), role), {Named("UserRevokeRole", UserName(1), role)});
  } else if (choice < 80) {
    const std::string whose = rng_.Chance(0.15) ? "root" : user;
    change(Named("UserChangePassword", whose, PasswordOf(whose, rng_.Chance(0.5))), {});
  } else if (choice < 87) {
    change(Named("UserDelete", user), CreateUser(holder.user));
  } else if (choice < 94) {
    change(Named("RoleDelete", RoleName(holder.role)), CreateRole(holder.role, true));
  } else {
    change({"AuthDisable"}, {{"AuthEnable"}});
  }
}

void Administrator::Next() {
  if (queue_.empty()) {
    const Micros wait = enable_at_ - world_.TrueNow();
    if (!enabled_once_ && wait > 0) {
      world_.After(wait + kMillisecond, [this] { Next(); });
      return;
    }
    if (!std::exchange(enabled_once_, true)) {
      Queue({{"AuthEnable"}});
    } else if (shared_.phase >= Phase::kLasting) {
      Queue({{"UserList"}});  // keeps root logged in for the operator
    } else if (undo_.size() >= kUndoMax || (!undo_.empty() && rng_.Chance(0.5))) {
      Queue(undo_.front());
      undo_.pop_front();
    } else {
      Disturb();
    }
  }
  CallOptions options;
  options.path = "/etcdserverpb.Auth/" + queue_.front().method;
  options.timeout = kChangeTimeout;
  login_ = Authorize(&root_, options);
  call_ = world_.Open(static_cast<int>(rng_.Below(world_.endpoints().size())), options, *this);
  call_->Send(queue_.front().request);
  call_->HalfClose();
}

// A step is repeated until it is done, or until the rules refuse it: an earlier try may have done
// it.
void Administrator::OnEnd(const CallEnd& end) {
  const std::string_view error = MessageOf(end.status);
  root_.OnError(login_, error);
  shared_.Mix(error);
  const bool refused =
      end.status.code() == StatusCode::kFailedPrecondition && error.starts_with("etcdserver: ");
  Micros pause = rng_.Between(10 * kMillisecond, 100 * kMillisecond);
  if (end.status.ok() || refused) {
    if (queue_.front().method == "AuthEnable") root_.LogIn();
    queue_.pop_front();
    pause = queue_.empty() ? Pause(rng_, shared_.options.auth.change_pause) : 0;
  }
  world_.After(pause, [this] { Next(); });
  call_.reset();
}

}  // namespace coppice::sim
