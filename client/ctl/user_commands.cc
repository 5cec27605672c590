#include <fmt/format.h>

#include "client/ctl/auth_call.h"
#include "client/ctl/input_text.h"
#include "client/ctl/passwords.h"

namespace coppice::ctl {
namespace {

class UserAddCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("interactive", &interactive_,
               "prompt twice for the password; false: read it once from stdin (default true)");
    flags.Text("new-user-password", &password_, "the password; the name may then contain a colon");
    flags.Bool("no-password", &no_password_, "the user authenticates only by certificate");
  }
  Outcome ReadPasswords(const std::vector<std::string>& arguments) override {
    if (arguments.size() != 1) {
      return BadArgs("user add command requires user name as its argument");
    }
    user_ = arguments[0];
    WarnOfBomOrCr("the user name", std::string_view(user_).substr(0, user_.find(':')));
    if (no_password_ || !password_.empty()) return {};
    const std::size_t colon = user_.find(':');
    if (colon == std::string::npos) return ReadNewPassword(user_, interactive_, password_);
    if (colon == 0) return BadArgs("empty user name is not allowed");
    password_ = user_.substr(colon + 1);
    user_.resize(colon);
    if (password_.empty()) {
      return BadArgs("the password after the colon is empty; give one, or use --no-password");
    }
    WarnOfBomOrCr("the password", password_);
    return {};
  }
  Outcome Run(Context& context, const std::vector<std::string>& /*arguments*/) override {
    etcdserverpb::AuthUserAddRequest request;
    request.set_name(user_);
    if (!no_password_) request.set_password(password_);
    request.mutable_options()->set_no_password(no_password_);
    return ChangeAuth(context, &AuthStub::UserAdd, request, fmt::format("User {} created", user_));
  }

 private:
  std::string user_;
  std::string password_;
  bool interactive_ = true;
  bool no_password_ = false;
};

Outcome RunUserDelete(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) {
    return BadArgs("user delete command requires user name as its argument");
  }
  etcdserverpb::AuthUserDeleteRequest request;
  request.set_name(arguments[0]);
  return ChangeAuth(context, &AuthStub::UserDelete, request,
                    fmt::format("User {} deleted", arguments[0]));
}

class UserGetCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("detail", &detail_, "print the permissions of each role");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.size() != 1) {
      return BadArgs("user get command requires user name as its argument");
    }
    etcdserverpb::AuthUserGetRequest request;
    request.set_name(arguments[0]);
    etcdserverpb::AuthUserGetResponse reply;
    if (Outcome failed = CallAuth(context, Kind::kRead, &AuthStub::UserGet, request, reply)) {
      return failed;
    }
    if (!detail_) return context.printer.User(arguments[0], reply);
    fmt::print("User: {}\n", arguments[0]);
    for (const std::string& role : reply.roles()) {
      fmt::print("\n");
      if (Outcome failed = ShowRole(context, role)) return failed;
    }
    return {};
  }

 private:
  bool detail_ = false;
};

Outcome RunUserList(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) {
    return BadArgs("user list command requires no arguments");
  }
  etcdserverpb::AuthUserListResponse reply;
  if (Outcome failed = CallAuth(context, Kind::kRead, &AuthStub::UserList, {}, reply)) {
    return failed;
  }
  return context.printer.Users(reply);
}

class UserPasswdCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("interactive", &interactive_,
               "prompt twice for the password; false: read it once from stdin (default true)");
  }
  Outcome ReadPasswords(const std::vector<std::string>& arguments) override {
    if (arguments.size() != 1) {
      return BadArgs("user passwd command requires user name as its argument");
    }
    return ReadNewPassword(arguments[0], interactive_, password_);
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    etcdserverpb::AuthUserChangePasswordRequest request;
    request.set_name(arguments[0]);
    request.set_password(password_);
    return ChangeAuth(context, &AuthStub::UserChangePassword, request, "Password updated");
  }

 private:
  std::string password_;
  bool interactive_ = true;
};

Outcome RunUserGrantRole(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 2) {
    return BadArgs("user grant command requires user name and role name as its argument");
  }
  etcdserverpb::AuthUserGrantRoleRequest request;
  request.set_user(arguments[0]);
  request.set_role(arguments[1]);
  return ChangeAuth(context, &AuthStub::UserGrantRole, request,
                    fmt::format("Role {} is granted to user {}", arguments[1], arguments[0]));
}

Outcome RunUserRevokeRole(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 2) {
    return BadArgs("user revoke-role requires user name and role name as its argument");
  }
  etcdserverpb::AuthUserRevokeRoleRequest request;
  request.set_name(arguments[0]);
  request.set_role(arguments[1]);
  return ChangeAuth(context, &AuthStub::UserRevokeRole, request,
                    fmt::format("Role {} is revoked from user {}", arguments[1], arguments[0]));
}

}  // namespace

void AddUserCommands(Commands& out) {
  AddCommand<UserAddCommand>(out, {"user add", "<name>[:<password>]", "Adds a user"});
  AddCommand(out, {"user delete", "<name>", "Deletes a user"}, RunUserDelete);
  AddCommand<UserGetCommand>(out, {"user get", "<name>", "Prints a user's roles"});
  AddCommand(out, {"user list", "", "Lists all users"}, RunUserList);
  AddCommand<UserPasswdCommand>(out, {"user passwd", "<name>", "Changes a user's password"});
  AddCommand(out, {"user grant-role", "<user> <role>", "Grants a role to a user"},
             RunUserGrantRole);
  AddCommand(out, {"user revoke-role", "<user> <role>", "Revokes a role from a user"},
             RunUserRevokeRole);
}

}  // namespace coppice::ctl
