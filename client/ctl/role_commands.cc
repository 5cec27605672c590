#include <fmt/format.h>

#include <span>

#include "client/ctl/auth_call.h"
#include "client/ctl/text.h"

namespace coppice::ctl {
namespace {

// PermissionRange turns a command's flags and its `key [endkey]` arguments into a key range.
class PermissionRange {
 public:
  void Add(FlagSet& flags) {
    flags.Bool("prefix", &prefix_, "all keys that begin with the key");
    flags.Bool("from-key", &from_key_, "the key and all keys after it");
  }

  Outcome Build(std::span<const std::string> arguments, std::string& key, std::string& end) const {
    if (arguments.size() > 2) return BadArgs("too many arguments; expected key [endkey]");
    if (arguments.size() == 2 && (prefix_ || from_key_)) {
      return BadArgs(fmt::format("unexpected endkey argument with --{} flag",
                                 prefix_ ? "prefix" : "from-key"));
    }
    if (prefix_ && from_key_)
      return BadArgs("--from-key and --prefix flags are mutually exclusive");
    // "\0" is the smallest key, and as an end it means that there is no upper bound.
    const std::string zero(1, '\0');
    key = arguments[0].empty() ? zero : arguments[0];
    if (arguments.size() == 2) end = arguments[1];
    if (prefix_) end = PrefixEnd(arguments[0]);
    if (from_key_) end = zero;
    return {};
  }

 private:
  bool prefix_ = false;
  bool from_key_ = false;
};

std::string DescribeRange(const std::string& key, const std::string& end) {
  return end.empty() ? "key " + key : "range " + RangeText(key, end);
}

Outcome RunRoleAdd(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) {
    return BadArgs("role add command requires role name as its argument");
  }
  etcdserverpb::AuthRoleAddRequest request;
  request.set_name(arguments[0]);
  return ChangeAuth(context, &AuthStub::RoleAdd, request,
                    fmt::format("Role {} created", arguments[0]));
}

Outcome RunRoleDelete(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) {
    return BadArgs("role delete command requires role name as its argument");
  }
  etcdserverpb::AuthRoleDeleteRequest request;
  request.set_role(arguments[0]);
  return ChangeAuth(context, &AuthStub::RoleDelete, request,
                    fmt::format("Role {} deleted", arguments[0]));
}

Outcome RunRoleGet(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) {
    return BadArgs("role get command requires role name as its argument");
  }
  return ShowRole(context, arguments[0]);
}

Outcome RunRoleList(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) {
    return BadArgs("role list command requires no arguments");
  }
  etcdserverpb::AuthRoleListResponse reply;
  if (Outcome failed = CallAuth(context, Kind::kRead, &AuthStub::RoleList, {}, reply)) {
    return failed;
  }
  return context.printer.Roles(reply);
}

class RoleGrantPermissionCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override { range_.Add(flags); }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.size() < 3) {
      return BadArgs(
          "role grant command requires role name, permission type, and key [endkey] as its "
          "argument");
    }
    authpb::Permission::Type type = authpb::Permission::READ;
    if (!authpb::Permission::Type_Parse(Upper(arguments[1]), &type)) {
      return BadArgs("invalid permission type: " + arguments[1]);
    }
    etcdserverpb::AuthRoleGrantPermissionRequest request;
    request.set_name(arguments[0]);
    authpb::Permission& permission = *request.mutable_perm();
    permission.set_permtype(type);
    if (Outcome failed = range_.Build(std::span(arguments).subspan(2), *permission.mutable_key(),
                                      *permission.mutable_range_end())) {
      return failed;
    }
    return ChangeAuth(context, &AuthStub::RoleGrantPermission, request,
                      fmt::format("Role {} updated", arguments[0]));
  }

 private:
  PermissionRange range_;
};

class RoleRevokePermissionCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override { range_.Add(flags); }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.size() < 2) {
      return BadArgs(
          "role revoke-permission command requires role name and key [endkey] as its argument");
    }
    etcdserverpb::AuthRoleRevokePermissionRequest request;
    request.set_role(arguments[0]);
    if (Outcome failed = range_.Build(std::span(arguments).subspan(1), *request.mutable_key(),
                                      *request.mutable_range_end())) {
      return failed;
    }
    return ChangeAuth(context, &AuthStub::RoleRevokePermission, request,
                      fmt::format("Permission of {} is revoked from role {}",
                                  DescribeRange(arguments[1], request.range_end()), arguments[0]));
  }

 private:
  PermissionRange range_;
};

}  // namespace

void AddRoleCommands(Commands& out) {
  AddCommand(out, {"role add", "<role>", "Adds a role"}, RunRoleAdd);
  AddCommand(out, {"role delete", "<role>", "Deletes a role"}, RunRoleDelete);
  AddCommand(out, {"role get", "<role>", "Prints a role's permissions"}, RunRoleGet);
  AddCommand(out, {"role list", "", "Lists all roles"}, RunRoleList);
  AddCommand<RoleGrantPermissionCommand>(
      out, {"role grant-permission", "<role> read|write|readwrite <key> [endkey]",
            "Grants a role access to a key or range"});
  AddCommand<RoleRevokePermissionCommand>(out, {"role revoke-permission", "<role> <key> [endkey]",
                                                "Revokes a role's access to a key or range"});
}

}  // namespace coppice::ctl
