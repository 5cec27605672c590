#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/base/status.h"
#include "common/io/activity.h"
#include "common/io/loop.h"

namespace coppice::ui {

struct Credentials {
  std::string name{};
  std::string password{};
};

// Parses the body of POST /ui/login. Thread: any.
StatusOr<Credentials> ParseLogin(std::string_view body);

// Has `node` check the password as it would a client's, and gives `done` a session that opens only
// the page. The client token that the check yields is discarded. Thread: `loop`'s.
void LogIn(io::Loop& loop, api::Node& node, Credentials credentials, const io::Origin& origin,
           std::function<void(const StatusOr<std::string>& session)> done);

}  // namespace coppice::ui
