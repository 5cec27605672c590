#include "common/auth/jwt.h"

#include <cmath>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/auth/base64url.h"
#include "common/auth/jwt_key.h"
#include "common/auth/simple_token.h"

namespace coppice::auth {
namespace {

using Json = nlohmann::json;

constexpr int kJwtDepthMax = 16;

// Checks what the JSON parser does not: it has no depth limit, and takes NUL for the end of input.
bool IsSafeToParse(std::string_view json) {
  int depth = 0;
  bool in_string = false;
  for (std::size_t i = 0; i < json.size(); ++i) {
    const char c = json[i];
    if (c == '\0') return false;
    if (c == '"') in_string = !in_string;
    if (in_string) {
      if (c == '\\') ++i;
    } else if (c == '{' || c == '[') {
      if (++depth > kJwtDepthMax) return false;
    } else if (c == '}' || c == ']') {
      --depth;
    }
  }
  return true;
}

bool DecodeJsonObject(std::string_view part, Json& object) {
  std::string text;
  if (!DecodeBase64Url(part, text) || !IsSafeToParse(text)) return false;
  object = Json::parse(text, nullptr, /*allow_exceptions=*/false);
  return object.is_object();
}

// Leaves `seconds` unchanged if the claim is absent. Rounds down, as etcd does, and saturates.
bool ReadTimeClaim(const Json& payload, const char* name, std::int64_t& seconds) {
  const auto claim = payload.find(name);
  if (claim == payload.end()) return true;
  if (!claim->is_number()) return false;
  const double value = std::floor(claim->get<double>());
  if (std::abs(value) < 0x1p63) {
    seconds = static_cast<std::int64_t>(value);
  } else {
    seconds = value < 0 ? INT64_MIN : INT64_MAX;
  }
  return true;
}

bool ReadRevisionClaim(const Json& payload, std::uint64_t& revision) {
  const auto claim = payload.find("revision");
  if (claim == payload.end() || !claim->is_number()) return false;
  if (claim->is_number_unsigned()) {
    revision = claim->get<std::uint64_t>();
    return true;
  }
  const double value = claim->get<double>();
  if (value < 0 || value >= 0x1p64) return false;
  revision = static_cast<std::uint64_t>(value);
  return true;
}

bool ReadClaims(const Json& payload, JwtClaims& claims) {
  const auto user = payload.find("username");
  if (user == payload.end() || !user->is_string()) return false;
  claims.user = user->get<std::string>();
  return !claims.user.empty() && ReadRevisionClaim(payload, claims.revision) &&
         ReadTimeClaim(payload, "nbf", claims.not_before) &&
         ReadTimeClaim(payload, "exp", claims.expires);
}

class KeyedJwt final : public Jwt {
 public:
  KeyedJwt(const Options& options, std::unique_ptr<const JwtKey> key)
      : method_(options.method),
        header_(EncodeBase64Url(Json{{"alg", method_}, {"typ", "JWT"}}.dump())),
        ttl_seconds_(options.ttl / kSecond + (options.ttl % kSecond > 0 ? 1 : 0)),
        key_(std::move(key)) {}

  bool Verify(std::string_view token, JwtClaims& claims) const override {
    if (token.size() > kTokenBytesMax) return false;
    const std::size_t first_dot = token.find('.');
    const std::size_t last_dot = token.rfind('.');
    if (first_dot == last_dot) return false;
    // The signature comes first, so that only a holder of the key can reach the JSON parser.
    std::string signature;
    if (!DecodeBase64Url(token.substr(last_dot + 1), signature) ||
        !key_->Verify(token.substr(0, last_dot), signature)) {
      return false;
    }
    return AcceptsHeader(token.substr(0, first_dot)) && ReadJwtClaims(token, claims);
  }

  bool uses_public_key() const override { return !method_.starts_with("HS"); }

  StatusOr<std::string> Sign(std::string_view user, std::uint64_t revision,
                             std::int64_t now) const override {
    const Json payload = {{"exp", now + ttl_seconds_}, {"revision", revision}, {"username", user}};
    std::string text;
    try {
      text = payload.dump();
    } catch (const Json::type_error&) {
      // Replacing the invalid bytes would issue a token for another user.
      return MakeStatus(StatusCode::kInvalidArgument, "a JWT needs a user name in valid UTF-8");
    }
    std::string token = header_ + '.' + EncodeBase64Url(text);
    COPPICE_ASSIGN_OR_RETURN(const std::string signature, key_->Sign(token));
    token += '.' + EncodeBase64Url(signature);
    if (token.size() > kTokenBytesMax) {
      return MakeStatus(StatusCode::kInvalidArgument, "user name is too long for a JWT");
    }
    return token;
  }

 private:
  // No extension is implemented, so a token with critical ones is invalid (RFC 7515, 4.1.11).
  bool AcceptsHeader(std::string_view part) const {
    if (part == header_) return true;
    Json header;
    return DecodeJsonObject(part, header) && header["alg"] == method_ && !header.contains("crit");
  }

  const std::string method_;
  const std::string header_;  // encoded
  const std::int64_t ttl_seconds_;
  const std::unique_ptr<const JwtKey> key_;
};

}  // namespace

bool ReadJwtClaims(std::string_view token, JwtClaims& claims) {
  const std::size_t first_dot = token.find('.');
  const std::size_t last_dot = token.rfind('.');
  Json payload;
  JwtClaims read;
  if (token.size() > kTokenBytesMax || first_dot == last_dot ||
      !DecodeJsonObject(token.substr(first_dot + 1, last_dot - first_dot - 1), payload) ||
      !ReadClaims(payload, read)) {
    return false;
  }
  claims = std::move(read);
  return true;
}

StatusOr<std::shared_ptr<const Jwt>> Jwt::Make(const Options& options) {
  COPPICE_ASSIGN_OR_RETURN(std::unique_ptr<const JwtKey> key,
                           JwtKey::Make(options.method, options.private_key, options.public_key));
  return std::make_shared<const KeyedJwt>(options, std::move(key));
}

}  // namespace coppice::auth
