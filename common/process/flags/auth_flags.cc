#include "common/process/flags/auth_flags.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <utility>

#include "absl/strings/str_split.h"
#include "common/auth/jwt.h"
#include "common/base/duration.h"
#include "common/io/settings_file.h"
#include "common/process/flags/flag_values.h"

namespace coppice::process {
namespace {

using TokenOptions = std::map<std::string, std::string>;

// NoTokens implements an empty --auth-token, with which etcd refuses every login and every token.
class NoTokens final : public auth::Jwt {
 public:
  bool Verify(std::string_view, auth::JwtClaims&) const override { return false; }
  bool uses_public_key() const override { return false; }
  StatusOr<std::string> Sign(std::string_view, std::uint64_t, std::int64_t) const override {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "etcdserver: authentication failed, invalid user ID or password");
  }
};

Status TokenFlagError(std::string_view message) {
  return MakeStatus(StatusCode::kInvalidArgument, message);
}

// A malformed option is named by its position, because its text may be a pasted secret.
StatusOr<TokenOptions> SplitTokenOptions(const std::vector<std::string>& parts) {
  TokenOptions options;
  for (std::size_t i = 1; i < parts.size(); ++i) {
    const std::vector<std::string> pair = absl::StrSplit(parts[i], '=');
    if (pair.size() != 2) return TokenFlagError(fmt::format("option {} is not NAME=VALUE", i));
    if (!options.emplace(pair[0], pair[1]).second) {
      return TokenFlagError(fmt::format("{} is given twice", pair[0]));
    }
  }
  return options;
}

Status ParseJwtTtl(std::string_view text, Micros& ttl, std::vector<std::string>& warnings) {
  if (text.empty()) return OkStatus();
  const bool negative = text.starts_with('-');
  if (!ParseDuration(text.substr(negative ? 1 : 0), ttl, kToolDurationMax)) {
    return TokenFlagError("ttl: " + InvalidValue(text, "a duration such as 5m"));
  }
  if (negative || ttl == 0) {
    ttl = 0;
    warnings.push_back(fmt::format("--auth-token: with ttl={}, tokens expire at once", text));
  }
  return OkStatus();
}

// Appends "NAME=PATH" to `files`, for error messages.
Status ReadJwtKey(const std::string& name, const std::string& path, std::string& key,
                  std::vector<std::string>& files) {
  if (path.empty()) return OkStatus();
  if (path.find("-----BEGIN") != std::string::npos) {
    return TokenFlagError(name + " must be the path of a file, not the key itself");
  }
  StatusOr<std::string> contents = io::ReadSettingsFile(path);
  if (!contents.ok()) return Annotate(contents.status(), name);
  key = *std::move(contents);
  files.push_back(name + "=" + path);
  return OkStatus();
}

StatusOr<std::shared_ptr<const auth::Jwt>> LoadJwt(std::string_view flag, TokenOptions given,
                                                   std::vector<std::string>& warnings) {
  const auto take = [&given](const std::string& name) {
    const auto option = given.extract(name);
    return option ? option.mapped() : std::string();
  };
  auth::Jwt::Options options{.method = take("sign-method")};
  std::vector<std::string> files;
  COPPICE_RETURN_IF_ERROR(ParseJwtTtl(TrimValue(take("ttl")), options.ttl, warnings));
  COPPICE_RETURN_IF_ERROR(ReadJwtKey("priv-key", take("priv-key"), options.private_key, files));
  COPPICE_RETURN_IF_ERROR(ReadJwtKey("pub-key", take("pub-key"), options.public_key, files));
  for (const auto& [name, value] : given) {
    warnings.push_back(fmt::format("{}: unknown option \"{}\" has no effect", flag, name));
  }
  auto jwt = auth::Jwt::Make(options);
  if (jwt.ok() || files.empty()) return jwt;
  return TokenFlagError(fmt::format("{} ({})", MessageOf(jwt.status()), fmt::join(files, ", ")));
}

Status ParseAuthToken(std::string_view text, auth::Settings& settings,
                      std::vector<std::string>& warnings) {
  const std::vector<std::string> parts = absl::StrSplit(ToAbsl(TrimValue(text)), ',');
  const std::string type = parts.empty() ? "" : parts[0];
  COPPICE_ASSIGN_OR_RETURN(TokenOptions options, SplitTokenOptions(parts));
  if (type == "jwt") {
    COPPICE_ASSIGN_OR_RETURN(settings.jwt, LoadJwt("--auth-token", std::move(options), warnings));
  } else if (type == "simple") {
    settings.jwt = nullptr;
    if (!options.empty()) warnings.emplace_back("--auth-token: options have no effect on simple");
  } else if (type.empty()) {
    settings.jwt = std::make_shared<NoTokens>();
    warnings.emplace_back("--auth-token is empty, so logins with a password are refused");
  } else {
    return TokenFlagError("the token type must be simple or jwt");
  }
  return OkStatus();
}

// Takes the values of --auth-token, so that one can be moved between the flags unchanged.
Status ParseAcceptedToken(std::string_view text, auth::Settings& settings,
                          std::vector<std::string>& warnings) {
  const std::vector<std::string> parts = absl::StrSplit(ToAbsl(TrimValue(text)), ',');
  const std::string type = parts.empty() ? "" : parts[0];
  COPPICE_ASSIGN_OR_RETURN(TokenOptions options, SplitTokenOptions(parts));
  settings.accept_simple = type == "simple";
  settings.accepted_jwt = nullptr;
  if (type == "jwt") {
    options.erase("ttl");  // a token carries its own expiry
    COPPICE_ASSIGN_OR_RETURN(settings.accepted_jwt,
                             LoadJwt("--auth-token-accept", std::move(options), warnings));
  } else if (!settings.accept_simple && !TrimValue(text).empty()) {
    return TokenFlagError("the token type must be simple or jwt");
  }
  return OkStatus();
}

// An unknown option has no effect, and may be a pasted secret.
std::string WithoutUnknownOptions(const std::string& text) {
  std::vector<std::string> parts = absl::StrSplit(text, ',');
  std::erase_if(parts, [jwt = TrimValue(text).starts_with("jwt")](const std::string& part) {
    const std::string name = part.substr(0, part.find('='));
    return name != part && (!jwt || (name != "sign-method" && name != "priv-key" &&
                                     name != "pub-key" && name != "ttl"));
  });
  return fmt::format("{}", fmt::join(parts, ","));
}

// As in etcd, 0 selects the default.
std::string ParseSimpleTokenTtl(const std::string& text, Micros& ttl) {
  const std::optional<std::uint64_t> seconds = ParseNumberValue<std::uint64_t>(text);
  if (!seconds) return InvalidValue(text, "a number of seconds");
  const auto bounded = std::min<std::uint64_t>(*seconds, kServerDurationMax / kSecond);
  ttl = bounded == 0 ? auth::Settings().token_ttl : static_cast<Micros>(bounded) * kSecond;
  return {};
}

// As in etcd, a cost that bcrypt does not support selects the default.
std::string ParseBcryptCost(const std::string& text, int& cost,
                            std::vector<std::string>& warnings) {
  const std::optional<std::uint64_t> given = ParseNumberValue<std::uint64_t>(text);
  if (!given) return InvalidValue(text, "an integer from 4 to 31");
  if (*given >= 4 && *given <= 31) {
    cost = static_cast<int>(*given);
  } else {
    cost = auth::Settings().bcrypt_cost;
    warnings.push_back(fmt::format("--bcrypt-cost={} is not from 4 to 31; using {}", *given, cost));
  }
  return {};
}

}  // namespace

void AddAuthFlags(CommandLine& line, auth::Settings& settings) {
  line.ParsedText(
      "--auth-token", "simple|jwt,OPTION=VALUE,..",
      "Kind of token; jwt takes sign-method, priv-key, pub-key and ttl. Use the same value on all "
      "nodes",
      [&line, &settings](const std::string& text) {
        return std::string(ParseAuthToken(text, settings, line.warnings()).message());
      },
      "simple");
  line.ParsedText(
      "--auth-token-accept", "simple|jwt,OPTION=VALUE,..",
      "Also accept these tokens, without issuing them; for a rolling change of --auth-token",
      [&line, &settings](const std::string& text) {
        return std::string(ParseAcceptedToken(text, settings, line.warnings()).message());
      },
      "");
  line.Show("--auth-token", WithoutUnknownOptions);
  line.Show("--auth-token-accept", WithoutUnknownOptions);
  line.Parsed(
      "--auth-token-ttl", "SECONDS", "How long a simple token stays valid after its last use",
      [&settings](const std::string& text) {
        return ParseSimpleTokenTtl(text, settings.token_ttl);
      },
      std::to_string(settings.token_ttl / kSecond));
  line.Parsed(
      "--bcrypt-cost", "NUMBER", "bcrypt cost of new password hashes, from 4 to 31",
      [&line, &settings](const std::string& text) {
        return ParseBcryptCost(text, settings.bcrypt_cost, line.warnings());
      },
      std::to_string(settings.bcrypt_cost));
  line.Duration("--auth-max-staleness", settings.max_staleness,
                "Ask the leader before serving a read if this node's users and roles may be older "
                "than this (default: no limit)");
}

}  // namespace coppice::process
