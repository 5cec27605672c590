#include "common/auth/jwt.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include <map>
#include <optional>

#include "common/auth/base64url.h"
#include "common/auth/simple_token.h"

namespace coppice::auth {
namespace {

using ::testing::HasSubstr;

// TestKey is a new key in each PEM form.
struct TestKey {
  explicit TestKey(EVP_PKEY* key) {
    const auto pem = [](const auto& write) {
      BIO* const bio = BIO_new(BIO_s_mem());
      write(bio);
      char* data = nullptr;
      const long size = BIO_get_mem_data(bio, &data);
      std::string text(data, data + size);
      BIO_free(bio);
      return text;
    };
    pkcs8 = pem([&](BIO* b) { PEM_write_bio_PrivateKey(b, key, {}, {}, 0, {}, {}); });
    traditional =
        pem([&](BIO* b) { PEM_write_bio_PrivateKey_traditional(b, key, {}, {}, 0, {}, {}); });
    encrypted = pem([&](BIO* b) {
      PEM_write_bio_PKCS8PrivateKey(b, key, EVP_aes_128_cbc(), "word", 4, {}, {});
    });
    parameters = pem([&](BIO* b) { PEM_write_bio_Parameters(b, key); });
    spki = pem([&](BIO* b) { PEM_write_bio_PUBKEY(b, key); });
    pkcs1_public = pem([&](BIO* b) {
      unsigned char* der = nullptr;
      const int size = i2d_PublicKey(key, &der);
      if (size > 0) PEM_write_bio(b, "RSA PUBLIC KEY", "", der, size);
      OPENSSL_free(der);
    });
    X509* const x509 = X509_new();
    X509_set_pubkey(x509, key);
    X509_gmtime_adj(X509_getm_notBefore(x509), 0);
    X509_gmtime_adj(X509_getm_notAfter(x509), 0);
    X509_sign(x509, key, EVP_PKEY_is_a(key, "ED25519") ? nullptr : EVP_sha256());
    certificate = pem([&](BIO* b) { PEM_write_bio_X509(b, x509); });
    X509_free(x509);
    EVP_PKEY_free(key);
    ERR_clear_error();  // Not every key has every form.
  }
  std::string pkcs8, traditional, encrypted, parameters, spki, pkcs1_public, certificate;
};

TestKey NewRsaKey(std::size_t bits) {
  return TestKey(EVP_PKEY_Q_keygen(nullptr, nullptr, "RSA", bits));
}
TestKey NewEcKey(const char* curve) {
  return TestKey(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", curve));
}

const TestKey& KeyFor(std::string_view method) {
  static const TestKey rsa = NewRsaKey(2048);
  static const std::map<std::string_view, TestKey> others = {
      {"ES256", NewEcKey("P-256")},
      {"ES384", NewEcKey("P-384")},
      {"ES512", NewEcKey("P-521")},
      {"EdDSA", TestKey(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"))}};
  return others.contains(method) ? others.at(method) : rsa;
}

std::shared_ptr<const Jwt> JwtFor(const std::string& method) {
  return Jwt::Make({method, KeyFor(method).pkcs8}).value();
}

bool Accepts(const Jwt& jwt, std::string_view token) {
  JwtClaims claims;
  return jwt.Verify(token, claims);
}

std::string MakeError(const Jwt::Options& options) {
  return std::string(Jwt::Make(options).status().message());
}

// Verifies `payload` under a valid HS256 signature.
std::optional<JwtClaims> ClaimsOf(std::string_view payload,
                                  std::string_view header = R"({"alg":"HS256"})") {
  const std::string message = EncodeBase64Url(header) + '.' + EncodeBase64Url(payload);
  const std::string token = message + '.' + EncodeBase64Url(KeyedDigest("secret", message));
  JwtClaims claims;
  if (!Jwt::Make({"HS256", "secret"}).value()->Verify(token, claims)) return std::nullopt;
  return claims;
}

constexpr const char* kAllMethods[] = {"HS256", "HS384", "HS512", "RS256", "RS384",
                                       "RS512", "PS256", "PS384", "PS512", "ES256",
                                       "ES384", "ES512", "EdDSA"};

TEST(Jwt, EachMethodAcceptsOnlyItsOwnTokens) {
  for (const std::string signer : kAllMethods) {
    const std::string token = JwtFor(signer)->Sign("zo\u00eb \"\n", UINT64_MAX, 1000).value();
    JwtClaims claims;
    ASSERT_TRUE(JwtFor(signer)->Verify(token, claims)) << signer;
    EXPECT_EQ(claims.user, "zo\u00eb \"\n");
    EXPECT_EQ(claims.revision, UINT64_MAX);
    EXPECT_EQ(claims.expires, 1300);
    EXPECT_EQ(claims.not_before, INT64_MIN);
    for (const std::string verifier : kAllMethods) {
      EXPECT_EQ(Accepts(*JwtFor(verifier), token), verifier == signer) << signer << verifier;
    }
  }
}

TEST(Jwt, ChangedTokensAreRefusedAndLeaveNoOpenSslError) {
  for (const char* method : {"HS256", "RS256", "PS256", "ES256", "EdDSA"}) {
    const auto jwt = JwtFor(method);
    const std::string token = jwt->Sign("root", 1, 0).value();
    for (std::size_t i = 0; i < token.size(); ++i) {
      std::string changed = token;
      changed[i] = changed[i] == 'A' ? 'B' : 'A';
      EXPECT_FALSE(Accepts(*jwt, changed)) << changed;
      EXPECT_FALSE(Accepts(*jwt, token.substr(0, i))) << method << i;
    }
    for (const char* suffix : {"=", ".", "\n", "AAAA"}) EXPECT_FALSE(Accepts(*jwt, token + suffix));
    EXPECT_EQ(ERR_peek_error(), 0U) << method;
  }
}

TEST(Jwt, APublicKeyIsNoHmacSecret) {
  const std::string& public_key = KeyFor("RS256").spki;
  const std::string token = Jwt::Make({"HS256", public_key}).value()->Sign("root", 1, 0).value();
  EXPECT_FALSE(Accepts(*Jwt::Make({"RS256", "", public_key}).value(), token));
}

TEST(Jwt, TheHeaderMustNameTheConfiguredAlgorithm) {
  const char* const payload = R"({"username":"u","revision":1})";
  EXPECT_TRUE(ClaimsOf(payload, R"({"kid":"1", "alg":"HS256"})"));
  for (const char* header : {R"({"alg":"none"})", R"({"alg":"HS512"})", R"({"alg":1})", "{}", "[]",
                             "", R"({"alg":"HS256","crit":["b64"]})"}) {
    EXPECT_FALSE(ClaimsOf(payload, header)) << header;
  }
}

TEST(Jwt, ClaimsOfOtherIssuersAreRead) {
  auto claims = ClaimsOf(R"({"username":"u","revision":7.0,"nbf":5.9,"exp":1e99,"aud":["a"]})");
  ASSERT_TRUE(claims);
  EXPECT_EQ(claims->revision, 7U);
  EXPECT_EQ(claims->not_before, 5);
  EXPECT_EQ(claims->expires, INT64_MAX);
  EXPECT_EQ(ClaimsOf(R"({"username":"u","revision":1})").value().expires, INT64_MAX);
  EXPECT_EQ(ClaimsOf(R"({"username":"u","revision":1,"exp":-1e99})").value().expires, INT64_MIN);
}

TEST(Jwt, MalformedClaimsAreRefused) {
  for (const char* payload :
       {"", "[]", "{", R"({"username":"u"})", R"({"revision":1})", R"({"username":1,"revision":1})",
        R"({"username":"","revision":1})", R"({"username":"u","revision":"1"})",
        R"({"username":"u","revision":-1})", R"({"username":"u","revision":1e20})",
        R"({"username":"u","revision":1,"exp":"9"})", R"({"username":"u","revision":1,"nbf":null})",
        R"({"username":"u","revision":1,"exp":1e999})", R"({"username":"u","revision":1}x)"}) {
    EXPECT_FALSE(ClaimsOf(payload)) << payload;
  }
  EXPECT_FALSE(ClaimsOf(std::string(R"({"username":"u","revision":1})") + '\0'));
}

TEST(Jwt, SizeAndDepthAreBounded) {
  const auto with = [](const std::string& value) {
    return ClaimsOf(R"({"username":"u","revision":1,"x":)" + value + "}");
  };
  EXPECT_TRUE(with(std::string(15, '[') + std::string(15, ']')));
  EXPECT_FALSE(with(std::string(16, '[') + std::string(16, ']')));
  EXPECT_TRUE(with("\"\\\"" + std::string(5000, '[') + '"'));
  EXPECT_FALSE(with('"' + std::string(kTokenBytesMax, 'x') + '"'));
}

TEST(Jwt, ANameThatNoTokenCanHoldIsAnError) {
  EXPECT_FALSE(JwtFor("HS256")->Sign(std::string(kTokenBytesMax, 'u'), 1, 0).ok());
  EXPECT_FALSE(JwtFor("HS256")->Sign("\xff", 1, 0).ok());
}

TEST(Jwt, APublicKeyAloneOnlyVerifies) {
  for (const char* method : {"RS256", "PS256", "ES384", "EdDSA"}) {
    for (const std::string& pem : {KeyFor(method).spki, KeyFor(method).certificate}) {
      const auto jwt = Jwt::Make({method, "", pem}).value();
      EXPECT_TRUE(Accepts(*jwt, JwtFor(method)->Sign("u", 1, 0).value())) << method;
      EXPECT_EQ(jwt->Sign("u", 1, 0).status(),
                absl::UnknownError("auth: token signing attempted with verify-only key"));
    }
  }
}

TEST(Jwt, OlderKeyFormatsAreAccepted) {
  const TestKey& rsa = KeyFor("RS256");
  const TestKey& ec = KeyFor("ES256");
  EXPECT_EQ(MakeError({"RS256", rsa.traditional, rsa.pkcs1_public}), "");
  EXPECT_EQ(MakeError({"ES256", ec.parameters + ec.traditional, "text\n" + ec.certificate}), "");
}

TEST(Jwt, UnusableKeysAreRefusedWithTheCause) {
  const TestKey& rsa = KeyFor("RS256");
  const TestKey& ec = KeyFor("ES256");
  EXPECT_THAT(MakeError({"none", "secret"}), HasSubstr("sign-method must be one of HS256"));
  EXPECT_THAT(MakeError({"HS256", "", rsa.spki}), HasSubstr("secret in priv-key"));
  EXPECT_THAT(MakeError({"RS256"}), HasSubstr("priv-key or pub-key"));
  for (const std::string& pem : {std::string("text"), rsa.spki, rsa.pkcs1_public, rsa.encrypted}) {
    EXPECT_THAT(MakeError({"RS256", pem}), HasSubstr("not an unencrypted private key")) << pem;
  }
  EXPECT_THAT(MakeError({"RS256", "", rsa.pkcs8}), HasSubstr("not a public key"));
  EXPECT_THAT(MakeError({"RS256", ec.pkcs8}), HasSubstr("not an RSA key"));
  EXPECT_THAT(MakeError({"PS512", NewRsaKey(1024).pkcs8}), HasSubstr("1034 bits"));
  EXPECT_THAT(MakeError({"ES384", "", ec.spki}), HasSubstr("P-384"));
  EXPECT_THAT(MakeError({"ES256", NewEcKey("secp256k1").pkcs8}), HasSubstr("P-256"));
  EXPECT_THAT(MakeError({"EdDSA", rsa.pkcs8}), HasSubstr("Ed25519"));
  EXPECT_THAT(MakeError({"ES256", ec.pkcs8, NewEcKey("P-256").spki}), HasSubstr("does not match"));
  EXPECT_THAT(MakeError({"ES256", ec.pkcs8, rsa.spki}), HasSubstr("does not match"));
  EXPECT_EQ(ERR_peek_error(), 0U);
}

}  // namespace
}  // namespace coppice::auth
