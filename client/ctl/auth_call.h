#pragma once

#include "client/ctl/command.h"

namespace coppice::ctl {

// Calls one method of the Auth service.
template <typename Request, typename Reply>
Outcome CallAuth(Context& context, Kind kind, UnaryMethod<AuthStub, Request, Reply> method,
                 const Request& request, Reply& reply) {
  return context.session.Call(kind, reply, Unary(method, request));
}

// Changes a user or role, and prints the result. `sentence` is the simple format's output.
template <typename Request, typename Reply>
Outcome ChangeAuth(Context& context, UnaryMethod<AuthStub, Request, Reply> method,
                   const Request& request, const std::string& sentence) {
  Reply reply;
  if (Outcome failed = CallAuth(context, Kind::kMutation, method, request, reply)) return failed;
  return context.printer.AuthChanged(sentence, reply.header());
}

// Fetches and prints a role's permissions.
inline Outcome ShowRole(Context& context, const std::string& role) {
  etcdserverpb::AuthRoleGetRequest request;
  request.set_role(role);
  etcdserverpb::AuthRoleGetResponse reply;
  if (Outcome failed = CallAuth(context, Kind::kRead, &AuthStub::RoleGet, request, reply))
    return failed;
  return context.printer.Role(role, reply);
}

}  // namespace coppice::ctl
