#pragma once

#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/auth/change.h"
#include "common/base/status.h"

// The Auth service of the model etcd.
namespace coppice::sim {

inline constexpr const char* kFirstPassword = "first";  // of every user

std::string HashOfPassword(std::string_view password);
std::string LoginRequest(std::string_view user, std::string_view password);
// Returns the response without its header. A login gets `token`.
StatusOr<std::string> AnswerAuthCall(const auth::Rules& rules, api::Method method,
                                     std::string_view request, std::string_view token);

}  // namespace coppice::sim
