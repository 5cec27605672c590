// Tokens, password hashes and a proxy's updates of the rules. The first byte selects a parser. Some
// choices sign the input first, because the fuzzer cannot guess a MAC and the parsers check it
// before anything else.

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "common/auth/base64url.h"
#include "common/auth/change.h"
#include "common/auth/jwt.h"
#include "common/auth/password.h"
#include "common/auth/rules_wire.h"
#include "common/auth/sessions_delta.h"
#include "common/auth/simple_token.h"
#include "common/base/check.h"
#include "fuzz/input.h"
#include "fuzz/target.h"

namespace coppice::fuzz {
namespace {

using auth::EncodeBase64Url;

enum TokenParser : char {
  kSimpleText,
  kSimpleBody,
  kJwtText,
  kJwtJson,
  kHashText,
  kHashBytes,
  kRulesUpdates,
  kSessionsDeltas
};
constexpr int kTokenParsers = kSessionsDeltas + 1;
constexpr char kTokenKey[] = "0123456789abcdef0123456789abcdef";

const auth::Jwt& HmacJwt() {
  static const auto jwt = auth::Jwt::Make({"HS256", kTokenKey}).value();
  return *jwt;
}

void CheckSimpleToken(std::string_view text) {
  auth::SimpleToken token;
  if (!auth::DecodeSimpleToken(text, kTokenKey, token)) return;
  COPPICE_CHECK(auth::EncodeSimpleToken(token, kTokenKey) == text, "a token has one encoding");
  COPPICE_CHECK(!auth::DecodeSimpleToken(text, "another key", token));
}

void CheckJwt(std::string_view text) {
  auth::JwtClaims claims;
  if (!HmacJwt().Verify(text, claims)) {
    COPPICE_CHECK(claims.user.empty(), "a refused token names no user");
    return;
  }
  const std::size_t dot = text.rfind('.');
  COPPICE_CHECK(text.substr(dot + 1) ==
                EncodeBase64Url(auth::KeyedDigest(kTokenKey, text.substr(0, dot))));
  COPPICE_CHECK(!claims.user.empty());
  const StatusOr<std::string> again = HmacJwt().Sign(claims.user, claims.revision, 0);
  if (!again.ok()) {
    COPPICE_CHECK(text.size() > auth::kTokenBytesMax - 100, "only the size can prevent signing");
    return;
  }
  auth::JwtClaims same;
  COPPICE_CHECK(HmacJwt().Verify(*again, same));
  COPPICE_CHECK(same.user == claims.user && same.revision == claims.revision);
}

void CheckHashedPassword(std::string_view base64) {
  const StatusOr<std::string> hash = auth::DecodeHashedPassword(base64, 4);
  if (!hash.ok()) return;
  COPPICE_CHECK(hash->size() == 60 && hash->starts_with("$2"));
  const std::string cost = hash->substr(4, 2);
  COPPICE_CHECK(cost >= "04" && cost <= "14");
  // Higher costs would only slow the fuzzer down.
  if (cost == "04") COPPICE_CHECK(!auth::VerifyPassword("not the seed's password", *hash, 4));
}

// Each chunk is an update, on one of two connections.
void CheckRulesUpdates(Input& input) {
  auth::RulesPtr rules;
  auth::ReceivedRules connections[2];
  while (!input.done()) {
    auth::ReceivedRules& connection = connections[input.Flag() ? 1 : 0];
    const auth::RulesPtr before = rules;
    const auth::RulesPtr base = connection.base;
    if (!auth::ApplyRulesUpdate(input.Chunk(), rules, connection)) {
      COPPICE_CHECK(rules == before && connection.base == base, "a refusal changes nothing");
      continue;
    }
    COPPICE_CHECK(rules->index >= connection.base->index);
    COPPICE_CHECK(before == nullptr || rules == before || rules->index > before->index);
  }
}

void CheckSessionsDeltas(Input& input) {
  auth::Sessions base;
  while (!input.done()) {
    auth::Sessions next;
    if (!auth::DecodeSessionsDelta(input.Chunk(), base, next)) return;
    for (std::size_t i = 1; i < next.renewed.size(); ++i) {
      COPPICE_CHECK(next.renewed[i - 1].session < next.renewed[i].session);
    }
    auth::Sessions again;
    COPPICE_CHECK(auth::DecodeSessionsDelta(auth::EncodeSessionsDelta(base, next), base, again));
    COPPICE_CHECK(again == next);
    base = std::move(next);
  }
}

// Both connections get each delta, in changing order.
std::string RulesUpdatesSeed() {
  using Kind = auth::Change::Kind;
  const std::vector<auth::Change> changes = {
      {Kind::kAddUser, "root"},
      {Kind::kGrantRole, "root", "root"},
      {Kind::kAddUser, "ann"},
      {Kind::kAddRole, "", "a"},
      {.kind = Kind::kGrantPermission, .role = "a", .permission = {.key = "a"}},
      {.kind = Kind::kEnable, .token_key = kTokenKey, .ttl = 8},
      {.kind = Kind::kTick, .ttl = 8},
      {.kind = Kind::kTick, .ttl = 8, .clock = 1, .used = {7, 9}},
      {Kind::kDeleteUser, "ann"}};
  std::string seed;
  auth::RulesPtr rules = std::make_shared<const auth::Rules>();
  for (const auth::Change& change : changes) {
    const auth::RulesPtr sent = rules;
    auth::ApplyChange(change, rules->index + 1, rules);
    const bool first = rules->index.value() % 3 != 0;
    for (const bool connection : {first, !first}) {
      seed += connection ? '\1' : '\0';
      PutChunk(seed, auth::EncodeRulesDelta(sent.get(), *rules));
    }
  }
  return seed;
}

std::string SessionsDeltasSeed() {
  const auth::Sessions first{20, 5, 2, {{1, 18}, {2, 10}, {3, 6}, {4, 18}}};
  std::string seed;
  PutChunk(seed, auth::EncodeSessionsDelta({}, first));
  PutChunk(seed, auth::EncodeSessionsDelta(first, {22, 7, 2, {{1, 20}, {4, 18}, {300, 20}}}));
  return seed;
}

void RunTokens(std::string_view bytes) {
  Input input(bytes);
  switch (input.Byte() % kTokenParsers) {
    case kSimpleText:
      return CheckSimpleToken(input.Rest());
    case kSimpleBody: {
      const std::string body(input.Rest());
      return CheckSimpleToken(
          EncodeBase64Url(body + auth::KeyedDigest(kTokenKey, body).substr(0, 16)));
    }
    case kJwtText:
      return CheckJwt(input.Rest());
    case kJwtJson: {
      std::string message = EncodeBase64Url(input.Chunk());
      message += '.' + EncodeBase64Url(input.Rest());
      return CheckJwt(message + '.' + EncodeBase64Url(auth::KeyedDigest(kTokenKey, message)));
    }
    case kHashText:
      return CheckHashedPassword(input.Rest());
    case kRulesUpdates:
      return CheckRulesUpdates(input);
    case kSessionsDeltas:
      return CheckSessionsDeltas(input);
    default:
      return CheckHashedPassword(absl::Base64Escape(ToAbsl(input.Rest())));
  }
}

std::vector<std::string> TokenSeeds() {
  const auto seed = [](char parser, const std::string& rest) { return parser + rest; };
  std::string header;
  PutChunk(header, R"({"alg":"HS256","kid":"1"})");
  const std::string hash = auth::HashPassword("secret", 4, "sixteen bytes...").value();
  return {
      seed(kSimpleText, auth::EncodeSimpleToken({"root", 300, 7}, kTokenKey)),
      seed(kSimpleBody, "\x01session!\xac\x02root"),
      seed(kJwtText, HmacJwt().Sign("root", 3, 1000).value()),
      seed(kJwtJson, header + R"({"username":"root","revision":3,"exp":1300})"),
      seed(kJwtJson, header + R"({"username":"\u00e9\"","revision":3e0,"nbf":-1.5,"x":[{}]})"),
      seed(kHashText, absl::Base64Escape(hash)),
      seed(kHashBytes, hash),
      seed(kRulesUpdates, RulesUpdatesSeed()),
      seed(kSessionsDeltas, SessionsDeltasSeed()),
  };
}

}  // namespace

Target TokensTarget() {
  return {"tokens", RunTokens, TokenSeeds};
}

}  // namespace coppice::fuzz
