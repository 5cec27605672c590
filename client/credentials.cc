#include "client/credentials.h"

#include <algorithm>
#include <array>

namespace coppice::client {
namespace {

struct AuthError {
  StatusCode code;
  std::string_view message;
  std::string_view internal_message;  // what etcd's lock and election services may pass on instead
};

constexpr std::array<AuthError, 3> kTokenErrors = {{
    {StatusCode::kUnauthenticated, "etcdserver: invalid auth token", "auth: invalid auth token"},
    {StatusCode::kInvalidArgument, "etcdserver: revision of auth store is old",
     "auth: revision in header is old"},
    {StatusCode::kInvalidArgument, "etcdserver: user name is empty", "auth: user name is empty"},
}};
constexpr std::string_view kPermissionDenied = "etcdserver: permission denied";

std::string_view WithoutRpcPrefix(std::string_view text) {
  constexpr std::string_view kDescription = " desc = ";
  const std::size_t at = text.find(kDescription);
  if (!text.starts_with("rpc error: ") || at == std::string_view::npos) return text;
  return text.substr(at + kDescription.size());
}

}  // namespace

bool IsTokenError(const Status& status) {
  const std::string_view message = WithoutRpcPrefix(MessageOf(status));
  return std::any_of(kTokenErrors.begin(), kTokenErrors.end(), [message](const AuthError& error) {
    return message == error.message || message == error.internal_message;
  });
}

Status BlameLogin(const Status& status) {
  if (status.code() != StatusCode::kDeadlineExceeded) return status;
  return MakeStatus(status.code(),
                    std::string(MessageOf(status)) +
                        "; the login did not complete, and needs a quorum of voters");
}

bool IsAuthDisabled(const Status& status) {
  return MessageOf(status) == "etcdserver: authentication is not enabled";
}

std::optional<Status> AuthErrorOfWatch(std::string_view cancel_reason) {
  const std::string_view message = WithoutRpcPrefix(cancel_reason);
  if (message == kPermissionDenied) return MakeStatus(StatusCode::kPermissionDenied, message);
  for (const AuthError& error : kTokenErrors) {
    if (message == error.message) return MakeStatus(error.code, message);
  }
  return std::nullopt;
}

bool IsSendableToken(std::string_view token) {
  return std::all_of(token.begin(), token.end(), [](char c) { return c >= ' ' && c <= '~'; });
}

TokenCache::TokenCache(const Credentials& credentials)
    : has_password_(credentials.token.empty() && !credentials.user.empty()) {
  if (!has_password_) current_ = Token{credentials.token};
}

bool TokenCache::Reject(const Token& used, const Status& status) {
  // Login 0 marks a token that no login of ours produced.
  if (!has_password_ || used.login == 0) return false;
  if (!IsTokenError(status) && (used.text.empty() || !IsAuthDisabled(status))) return false;
  if (used.login == logins_) current_.reset();
  return true;
}

}  // namespace coppice::client
