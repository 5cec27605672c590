#include "common/process/flags/auth_flags.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <fstream>

#include "common/auth/jwt.h"
#include "common/process/flags/flags.h"

namespace coppice::process {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

struct AuthFlagsFile {
  AuthFlagsFile(const std::string& name, const std::string& contents)
      : path(testing::TempDir() + "auth-flags-" + std::to_string(getpid()) + name) {
    std::ofstream(path) << contents;
  }
  ~AuthFlagsFile() { std::remove(path.c_str()); }
  const std::string path;
};

struct ParsedAuth {
  explicit ParsedAuth(const std::vector<std::string>& words) {
    CommonFlags flags;
    CommandLine line("test", "test");
    AddCommonFlags(line, flags);
    line.UseEnvironment({"AUTHTEST"});
    std::vector<const char*> argv = {"test"};
    for (const std::string& word : words) argv.push_back(word.c_str());
    testing::internal::CaptureStderr();
    const std::optional<int> code = line.Parse(static_cast<int>(argv.size()), argv.data());
    error = testing::internal::GetCapturedStderr();
    EXPECT_EQ(code.has_value(), !error.empty());
    auth = flags.auth;
    warnings = line.warnings();
  }

  // Returns the lifetime in seconds of the JWTs that these flags issue, or -1.
  std::int64_t JwtLifetime() const {
    auth::JwtClaims claims;
    const bool valid = auth.jwt && auth.jwt->Verify(auth.jwt->Sign("u", 1, 0).value(), claims);
    return valid ? claims.expires : -1;
  }

  auth::Settings auth;
  std::string error;
  std::vector<std::string> warnings;
};

class AuthFlags : public testing::Test {
 protected:
  const AuthFlagsFile key_{".key", "hunter2\n"};
  const std::string jwt_ = "jwt,sign-method=HS256,priv-key=" + key_.path;
};

TEST_F(AuthFlags, DefaultsAreEtcds) {
  for (const ParsedAuth& parsed :
       {ParsedAuth({}), ParsedAuth({"--auth-token", jwt_, "--auth-token=simple",
                                    "--auth-token-ttl=0", "--bcrypt-cost="})}) {
    EXPECT_EQ(parsed.error, "");
    EXPECT_EQ(parsed.auth.jwt, nullptr);
    EXPECT_EQ(parsed.auth.token_ttl, 300 * kSecond);
    EXPECT_EQ(parsed.auth.bcrypt_cost, 10);
    EXPECT_EQ(parsed.auth.max_staleness, 0);
    EXPECT_THAT(parsed.warnings, ElementsAre());
  }
}

TEST_F(AuthFlags, ValuesComeFromArgumentsTheEnvironmentOrAFile) {
  const AuthFlagsFile config(".yaml", "auth-token: " + jwt_ + ",ttl=1h\nauth-token-ttl: 7\n" +
                                          "bcrypt-cost: 4\nauth-max-staleness: 2s\n");
  const ParsedAuth file({"--config-file", config.path});
  setenv("AUTHTEST_AUTH_TOKEN", (jwt_ + ",ttl=1h").c_str(), 1);
  const ParsedAuth mixed({"--auth-token-ttl=7", "--bcrypt-cost=4", "--auth-max-staleness=2s"});
  unsetenv("AUTHTEST_AUTH_TOKEN");
  for (const ParsedAuth& parsed : {file, mixed}) {
    EXPECT_EQ(parsed.JwtLifetime(), 3600) << parsed.error;
    EXPECT_EQ(parsed.auth.token_ttl, 7 * kSecond);
    EXPECT_EQ(parsed.auth.bcrypt_cost, 4);
    EXPECT_EQ(parsed.auth.max_staleness, 2 * kSecond);
  }
}

TEST_F(AuthFlags, TheSecretIsTheWholeFileWithItsNewline) {
  const ParsedAuth parsed({"--auth-token", jwt_ + ",pub-key=,ttl="});
  ASSERT_EQ(parsed.JwtLifetime(), 300) << parsed.error;
  EXPECT_EQ(parsed.auth.jwt->Sign("u", 1, 0).value(),
            auth::Jwt::Make({"HS256", "hunter2\n"}).value()->Sign("u", 1, 0).value());
}

TEST_F(AuthFlags, AnEmptyTokenTypeRefusesLogins) {
  const AuthFlagsFile config(".yaml", "auth-token: ''\n");
  for (const ParsedAuth& parsed :
       {ParsedAuth({"--auth-token="}), ParsedAuth({"--config-file", config.path})}) {
    ASSERT_NE(parsed.auth.jwt, nullptr) << parsed.error;
    EXPECT_FALSE(parsed.auth.jwt->Sign("u", 1, 0).ok());
    EXPECT_THAT(parsed.warnings, ElementsAre(HasSubstr("--auth-token is empty")));
  }
}

TEST_F(AuthFlags, AcceptedTokensAreNotIssued) {
  const ParsedAuth to_jwt({"--auth-token-accept", jwt_ + ",ttl=1m"});
  EXPECT_EQ(to_jwt.auth.jwt, nullptr);
  EXPECT_NE(to_jwt.auth.accepted_jwt, nullptr);
  EXPECT_THAT(to_jwt.warnings, ElementsAre());
  EXPECT_TRUE(ParsedAuth({"--auth-token", jwt_, "--auth-token-accept=simple"}).auth.accept_simple);
  const ParsedAuth empty({"--auth-token", jwt_, "--auth-token-accept="});
  EXPECT_EQ(empty.error, "");
  EXPECT_FALSE(empty.auth.accept_simple);
  EXPECT_THAT(ParsedAuth({"--auth-token-accept=x"}).error, HasSubstr("--auth-token-accept"));
}

TEST_F(AuthFlags, OddValuesThatEtcdAcceptsStart) {
  for (const std::string& value : {jwt_ + ",x=1", jwt_ + ",ttl=0", std::string("simple,ttl=1m")}) {
    const ParsedAuth parsed({"--auth-token", value});
    EXPECT_EQ(parsed.error, "");
    EXPECT_THAT(parsed.warnings, ElementsAre(HasSubstr("--auth-token"))) << value;
  }
  EXPECT_EQ(ParsedAuth({"--auth-token", jwt_ + ",ttl=-1m"}).JwtLifetime(), 0);
  for (const char* cost : {"0", "3", "32"}) {
    const ParsedAuth parsed({"--bcrypt-cost", cost});
    EXPECT_EQ(parsed.auth.bcrypt_cost, 10);
    EXPECT_THAT(parsed.warnings, ElementsAre(HasSubstr("using 10")));
  }
  EXPECT_GT(ParsedAuth({"--auth-token-ttl=18446744073709551615"}).auth.token_ttl, 300 * kSecond);
}

TEST_F(AuthFlags, ErrorsNameTheFlagAndTheCauseButNoKey) {
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"--auth-token=hunter2", "simple or jwt"},
      {"--auth-token=jwt", "sign-method must be"},
      {"--auth-token=simple,hunter2", "option 1 is not NAME=VALUE"},
      {"--auth-token=jwt,priv-key=hunter2==", "option 1 is not NAME=VALUE"},
      {"--auth-token=jwt,priv-key=-----BEGIN hunter2", "path of a file"},
      {"--auth-token=" + jwt_ + ",sign-method=HS256", "sign-method is given twice"},
      {"--auth-token=" + jwt_ + ",ttl=300", "ttl: \"300\""},
      {"--auth-token=" + jwt_ + ",pub-key=absent.pem", "pub-key: cannot read absent.pem"},
      {"--auth-token=jwt,sign-method=RS256,priv-key=" + key_.path, key_.path},
      {"--auth-token-ttl=5m", "seconds"},
      {"--bcrypt-cost=-1", "4 to 31"},
      {"--auth-max-staleness=soon", "duration"}};
  for (const auto& [argument, cause] : cases) {
    const ParsedAuth parsed({argument});
    EXPECT_THAT(parsed.error, HasSubstr(argument.substr(0, argument.find('=')) + ": "));
    EXPECT_THAT(parsed.error, HasSubstr(cause));
    EXPECT_THAT(parsed.error, testing::Not(HasSubstr("hunter2")));
  }
}

}  // namespace
}  // namespace coppice::process
