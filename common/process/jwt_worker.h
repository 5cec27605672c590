#pragma once

#include "common/api/jwt_verifier.h"
#include "common/auth/jwt.h"
#include "common/auth/settings.h"
#include "common/io/loop.h"
#include "common/process/host.h"

namespace coppice::process {

// Starts the thread that verifies the JWTs of one loop; it ends with the result's last copy.
// Returns null if no key needs one, or `host` is null. Thread: main's, before the loop runs.
inline api::JwtVerifier::Offload MakeJwtWorker(Host* host, io::Loop& loop,
                                               const auth::Settings& settings) {
  const auto is_slow = [](const auto& key) { return key != nullptr && key->uses_public_key(); };
  if (host == nullptr || !(is_slow(settings.jwt) || is_slow(settings.accepted_jwt))) return nullptr;
  return host->MakeOffload(loop, "jwt");
}

}  // namespace coppice::process
