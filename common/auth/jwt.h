#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/status.h"
#include "common/base/time.h"

namespace coppice::auth {

// JwtClaims is what a token with a valid signature says. Times are seconds since the Unix epoch.
struct JwtClaims {
  std::string user{};
  std::uint64_t revision = 0;  // of the rules when the user logged in
  std::int64_t not_before = INT64_MIN;
  std::int64_t expires = INT64_MAX;
};

// Simple tokens contain no dot.
inline bool LooksLikeJwt(std::string_view token) {
  return token.find('.') != std::string_view::npos;
}
// Reads the claims of a token whose signature has been verified. Returns false if it is malformed.
bool ReadJwtClaims(std::string_view token, JwtClaims& claims);

// Jwt signs and verifies JSON Web Tokens (RFC 7519) with one algorithm and key. It reads no clock.
// Thread: any.
class Jwt {
 public:
  struct Options {
    std::string method{};       // "RS256", "HS512", "EdDSA", ...
    std::string private_key{};  // PEM, or the secret of an HS method; empty: it only verifies
    std::string public_key{};   // PEM; may be empty if there is a private key
    Micros ttl = 300 * kSecond;
  };
  static StatusOr<std::shared_ptr<const Jwt>> Make(const Options& options);
  virtual ~Jwt() = default;

  // Returns false if the token is malformed, names another algorithm or has a wrong signature. The
  // caller checks the times.
  virtual bool Verify(std::string_view token, JwtClaims& claims) const = 0;
  // Whether Verify may take milliseconds.
  virtual bool uses_public_key() const = 0;
  // May take milliseconds. Fails if there is no private key.
  virtual StatusOr<std::string> Sign(std::string_view user, std::uint64_t revision,
                                     std::int64_t now) const = 0;
};

}  // namespace coppice::auth
