#include "voter/config/flags.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>
#include <string>
#include <vector>

namespace coppice::voter {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

// Parses a command line; what is said on stderr is in `error`.
struct Parsed {
  explicit Parsed(std::vector<const char*> words) {
    words.insert(words.begin(), "coppice-voter");
    testing::internal::CaptureStderr();
    code = ParseFlags(static_cast<int>(words.size()), words.data(), options);
    error = testing::internal::GetCapturedStderr();
  }
  VoterOptions options;
  std::optional<int> code;
  std::string error;
};

// For as long as it lives.
struct Variable {
  Variable(const char* its_name, const char* value) : name(its_name) { setenv(name, value, 1); }
  ~Variable() { unsetenv(name); }
  const char* const name;
};

TEST(VoterFlags, ChartsAndTestSuitesOfEtcdStart) {
  const Parsed parsed({"--name=m0", "--data-dir=d", "--initial-cluster-state=new", "-log-level",
                       "fatal", "--logger=zap", "--log-outputs=stderr", "--pre-vote=true",
                       "--auto-compaction-mode=periodic", "--auto-compaction-retention=1",
                       "--experimental-nothing=0"});
  EXPECT_EQ(parsed.code, 2) << "what is in no etcd is refused";
  const Parsed good({"--name=m0", "-data-dir=d", "--logger=zap", "--log-outputs=stderr",
                     "--strict-reconfig-check", "--pre-vote=true", "--snapshot-count=10000",
                     "--metrics=extensive", "--max-snapshots", "10", "--auth-token=simple",
                     "--auto-compaction-retention=1", "--host-whitelist=*"});
  ASSERT_EQ(good.code, std::nullopt) << good.error;
  EXPECT_EQ(good.options.data_dir, "d");
  EXPECT_EQ(good.options.auto_compaction.period, 3600 * kSecond);
  ASSERT_EQ(good.options.flags.warnings.size(), 1U);
  EXPECT_NE(good.options.flags.warnings[0].find("--max-snapshots"), std::string::npos);
}

TEST(VoterFlags, WhatGuardsAccessOrChangesDataIsNotIgnored) {
  for (const char* flag : {"--proxy=on", "--discovery=http://x", "--discovery-token=t"}) {
    const Parsed parsed({flag});
    EXPECT_EQ(parsed.code, 2) << flag;
    const std::string name = std::string(flag).substr(0, std::string(flag).find('='));
    EXPECT_NE(parsed.error.find(name), std::string::npos) << parsed.error;
  }
}

TEST(VoterFlags, OldNamesAndGoValuesTakeEffect) {
  const Variable interval("ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL", "1.5s");
  const Variable check("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", "True");
  const Parsed parsed({"--auto-compaction-retention=1.5h", "--quota-backend-bytes", "-1", "--debug",
                       "--enable-v2=False", "--proxy=off", "--grpc-keepalive-timeout=20000000000",
                       "--experimental-compaction-batch-limit=1_000"});
  ASSERT_EQ(parsed.code, std::nullopt) << parsed.error;
  EXPECT_EQ(parsed.options.flags.watch_progress_interval, 1500 * kMillisecond);
  EXPECT_TRUE(parsed.options.initial_corrupt_check);
  EXPECT_EQ(parsed.options.auto_compaction.period, 5400 * kSecond);
  EXPECT_EQ(parsed.options.quota_bytes, std::uint64_t{INT64_MAX});
  EXPECT_EQ(parsed.options.flags.log_level, LogLevel::kDebug);
  EXPECT_THAT(parsed.options.flags.warnings, ElementsAre());
}

TEST(VoterFlags, FlagsWithoutTheirEffectAreAcceptedWithAWarning) {
  const std::vector<std::vector<const char*>> lines = {
      {"--bcrypt-cost=99"},
      {"--enable-v2"},
      {"--unsafe-no-fsync"},
      {"--experimental-compact-hash-check-enabled"},
      {"--max-request-bytes=104857600"},
      {"--max-txn-ops=125001"},
      {"--max-txn-ops=100000", "--memory-limit=256MiB"},
      {"--auto-compaction-retention=5m", "--auto-compaction-mode=revision"},
      {"--cipher-suites=TLS_RSA_WITH_RC4_128_SHA"},
      {"--client-cert-file=c.pem"},
      {"--peer-skip-client-san-verification=false"}};
  for (const auto& line : lines) {
    const Parsed parsed(line);
    const std::string flag = line[0];
    EXPECT_EQ(parsed.code, std::nullopt) << parsed.error;
    EXPECT_THAT(parsed.options.flags.warnings, Contains(HasSubstr(flag.substr(0, flag.find('=')))));
  }
}

TEST(VoterFlags, AForcedClusterBumpsTheRevisionWithinFourteenDigits) {
  EXPECT_EQ(Parsed({"--force-new-cluster"}).options.bump_revision, 1'000'000'000);
  EXPECT_EQ(Parsed({"--bump-revision=0"}).options.bump_revision, 0);
  for (const char* flag : {"--bump-revision=-1", "--bump-revision=100000000000000"}) {
    EXPECT_THAT(Parsed({flag}).error, HasSubstr("--bump-revision")) << flag;
  }
}

TEST(VoterFlags, SizesTakeUnits) {
  const Variable cache("ETCD_VALUE_CACHE_BYTES", "1.5Gi");
  const Parsed parsed({"--quota-backend-bytes=8GiB", "--memory-budget", "500 MB",
                       "--max-request-bytes=2MiB", "--snapshot-rate-bytes=64mib"});
  ASSERT_EQ(parsed.code, std::nullopt) << parsed.error;
  EXPECT_EQ(parsed.options.quota_bytes, std::uint64_t{8} << 30);
  EXPECT_EQ(parsed.options.flags.value_cache, 3U << 29);
  EXPECT_EQ(parsed.options.flags.memory_budget, 500'000'000U);
  EXPECT_EQ(parsed.options.flags.limits.request_bytes_max, 2U << 20);
  EXPECT_EQ(parsed.options.flags.snapshot_rate, 64U << 20);
  EXPECT_THAT(Parsed({"--quota-backend-bytes=8 gigs"}).error, HasSubstr("a size such as 8GiB"));
  EXPECT_THAT(Parsed({"--memory-budget=1KiB"}).error, HasSubstr("at least 1048576 bytes"));
  EXPECT_EQ(Parsed({"--max-txn-ops=1KiB"}).code, 2);
}

TEST(VoterFlags, KeepAliveValuesAreReadAsInEtcd) {
  const auto read = [](const char* flag) { return Parsed({flag}).options.flags.client_connection; };
  EXPECT_EQ(read("--grpc-keepalive-interval=30000000000").keepalive_interval, 30 * kSecond);
  EXPECT_EQ(read("--grpc-keepalive-interval=10ms").keepalive_interval, kSecond);
  EXPECT_FALSE(read("--grpc-keepalive-interval=0").pings_clients());
  EXPECT_FALSE(read("--grpc-keepalive-timeout=-1s").pings_clients());
  EXPECT_EQ(read("--grpc-keepalive-min-time=0s").ping_interval_min, 5 * kSecond);
  EXPECT_EQ(read("--grpc-keepalive-min-time=1ns").ping_interval_min, 1);
  EXPECT_EQ(read("--max-concurrent-streams=0").streams_cap, UINT32_MAX);
  const Parsed no_unit({"--grpc-keepalive-timeout=5"});
  EXPECT_EQ(no_unit.options.flags.client_connection.keepalive_timeout, 20 * kSecond);
  EXPECT_THAT(no_unit.options.flags.warnings, ElementsAre(HasSubstr("add a unit")));
  EXPECT_EQ(Parsed({"--grpc-keepalive-interval=often"}).code, 2);
}

TEST(VoterFlags, FeatureGatesAccumulateAndANamedGateOverridesAllAlpha) {
  EXPECT_TRUE(Parsed({"--feature-gates=AllBeta=1, AllAlpha = True"}).options.initial_corrupt_check);
  const Parsed parsed({"--feature-gates=InitialCorruptCheck=f", "--feature-gates=AllAlpha=true"});
  ASSERT_EQ(parsed.code, std::nullopt) << parsed.error;
  EXPECT_FALSE(parsed.options.initial_corrupt_check);
}

TEST(VoterFlags, CorruptionChecksAreAskedForAsInEtcd) {
  const Parsed now({"--feature-gates=InitialCorruptCheck=true,SetMemberLocalAddr=true",
                    "--corrupt-check-time=10m"});
  ASSERT_EQ(now.code, std::nullopt) << now.error;
  EXPECT_TRUE(now.options.initial_corrupt_check);
  EXPECT_EQ(now.options.corrupt_check_interval, 600 * kSecond);
  ASSERT_EQ(now.options.flags.warnings.size(), 1U);
  EXPECT_NE(now.options.flags.warnings[0].find("SetMemberLocalAddr"), std::string::npos);
  const Parsed before(
      {"--experimental-initial-corrupt-check", "--experimental-corrupt-check-time=1h"});
  ASSERT_EQ(before.code, std::nullopt) << before.error;
  EXPECT_TRUE(before.options.initial_corrupt_check);
  EXPECT_EQ(before.options.corrupt_check_interval, 3600 * kSecond);
  EXPECT_FALSE(Parsed({"--feature-gates="}).options.initial_corrupt_check);
  for (const char* wrong : {"--feature-gates=InitialCorruptCheck", "--feature-gates=None=true",
                            "--corrupt-check-time=often", "--store-compression=gzip"}) {
    const Parsed parsed({wrong});
    EXPECT_EQ(parsed.code, 2) << wrong;
    const std::string name = std::string(wrong).substr(0, std::string(wrong).find('='));
    EXPECT_NE(parsed.error.find(name), std::string::npos) << parsed.error;
  }
}

TEST(VoterFlags, TheEnvironmentIsReadWhereNoFlagIsGiven) {
  const Variable name("ETCD_NAME", "from-environment");
  const Variable directory("ETCD_DATA_DIR", "also");
  const Variable service("COPPICE_PROXY_SERVICE_HOST", "10.0.0.1");  // as Kubernetes sets them
  const Parsed parsed({"--data-dir", "given"});
  ASSERT_EQ(parsed.code, std::nullopt) << parsed.error;
  EXPECT_EQ(parsed.options.flags.name, "from-environment");
  EXPECT_EQ(parsed.options.data_dir, "given");
  EXPECT_EQ(parsed.options.flags.warnings.size(), 2U);
}

TEST(VoterFlags, AConfigurationFileTakesThePlaceOfAllElse) {
  const std::string path = testing::TempDir() + "coppice-flags-test.yaml";
  std::ofstream(path) << "name: from-file\n"
                         "listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2\n"
                         "heartbeat-interval: 50\n"
                         "client-transport-security:\n  client-cert-auth: false\n"
                         "log-outputs: [stderr]\n";
  const Variable directory("ETCD_DATA_DIR", "ignored");
  const std::string flag = "--config-file=" + path;
  const Parsed parsed({"--name=ignored", flag.c_str()});
  ASSERT_EQ(parsed.code, std::nullopt) << parsed.error;
  EXPECT_EQ(parsed.options.flags.name, "from-file");
  EXPECT_EQ(parsed.options.data_dir, "from-file.coppice");
  EXPECT_EQ(parsed.options.heartbeat_interval, 50 * kMillisecond);
  EXPECT_EQ(parsed.options.flags.listen_client_urls.size(), 2U);

  std::ofstream(path) << "owner: x\n";
  EXPECT_THAT(Parsed({flag.c_str()}).options.flags.warnings,
              ElementsAre(HasSubstr("ETCD_DATA_DIR"), HasSubstr("owner")));
  std::ofstream(path) << "name: [x\n";
  EXPECT_EQ(Parsed({flag.c_str()}).code, 2);
  std::remove(path.c_str());
  EXPECT_NE(Parsed({flag.c_str()}).error.find(path), std::string::npos);
}

TEST(VoterFlags, RejoinNeedsAuthenticatedPeers) {
  const Parsed parsed({"--rejoin"});
  EXPECT_EQ(parsed.code, 2);
  EXPECT_THAT(parsed.error, HasSubstr("--rejoin needs authenticated peers"));
}

TEST(VoterFlags, RejoinNeedsTheInitialCluster) {
  const std::string secret = testing::TempDir() + "rejoin-secret-" + std::to_string(getpid());
  std::ofstream(secret) << std::string(32, 's');
  const Parsed without({"--rejoin", "--peer-secret-file", secret.c_str()});
  const Parsed alone({"--rejoin", "--peer-secret-file", secret.c_str(),
                      "--initial-cluster=default=http://localhost:2380"});
  unlink(secret.c_str());
  EXPECT_THAT(without.error, HasSubstr("--rejoin needs --initial-cluster"));
  EXPECT_EQ(alone.code, std::nullopt) << alone.error;
}

}  // namespace
}  // namespace coppice::voter
