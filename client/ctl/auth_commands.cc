#include <fmt/format.h>

#include "client/ctl/auth_call.h"

namespace coppice::ctl {
namespace {

// Gives the user root the role root, which is created if necessary.
Outcome GrantRootRole(Context& context) {
  etcdserverpb::AuthRoleAddRequest add;
  add.set_name("root");
  etcdserverpb::AuthRoleAddResponse added;
  Outcome failed = CallAuth(context, Kind::kMutation, &AuthStub::RoleAdd, add, added);
  if (failed && failed->message != "etcdserver: role name already exists") return failed;
  etcdserverpb::AuthUserGrantRoleRequest grant;
  grant.set_user("root");
  grant.set_role("root");
  etcdserverpb::AuthUserGrantRoleResponse granted;
  return CallAuth(context, Kind::kMutation, &AuthStub::UserGrantRole, grant, granted);
}

Outcome RunAuthEnable(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) {
    return BadArgs("auth enable command does not accept any arguments");
  }
  etcdserverpb::AuthEnableResponse reply;
  Outcome failed = CallAuth(context, Kind::kMutation, &AuthStub::AuthEnable, {}, reply);
  if (failed && failed->message == "etcdserver: root user does not have root role") {
    failed = GrantRootRole(context);
    if (!failed) failed = CallAuth(context, Kind::kMutation, &AuthStub::AuthEnable, {}, reply);
  }
  if (!failed) fmt::print("Authentication Enabled\n");
  return failed;
}

Outcome RunAuthDisable(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) {
    return BadArgs("auth disable command does not accept any arguments");
  }
  etcdserverpb::AuthDisableResponse reply;
  Outcome failed = CallAuth(context, Kind::kMutation, &AuthStub::AuthDisable, {}, reply);
  if (!failed) fmt::print("Authentication Disabled\n");
  return failed;
}

Outcome RunAuthStatus(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) {
    return BadArgs("auth status command does not accept any arguments");
  }
  etcdserverpb::AuthStatusResponse reply;
  if (Outcome failed = CallAuth(context, Kind::kRead, &AuthStub::AuthStatus, {}, reply)) {
    return failed;
  }
  return context.printer.AuthStatus(reply);
}

}  // namespace

void AddAuthCommands(Commands& out) {
  AddCommand(out, {"auth enable", "", "Enables authentication; the user root must exist"},
             RunAuthEnable);
  AddCommand(out, {"auth disable", "", "Disables authentication"}, RunAuthDisable);
  AddCommand(out, {"auth status", "", "Prints whether authentication is enabled"}, RunAuthStatus);
}

}  // namespace coppice::ctl
