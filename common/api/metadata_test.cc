#include "common/api/metadata.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <set>
#include <string>

#include "common/api/duration.h"
#include "common/base/rng.h"
#include "common/rpc/server.h"

namespace coppice::api {
namespace {

using testing::HasSubstr;

struct Given {
  std::optional<std::string_view> consistency = {};
  std::optional<std::string_view> max_staleness = {};
  std::optional<std::string_view> min_revision = {};
  std::string_view unknown = {};
  bool serializable = false;
  Consistency listener = {};
};

Status Resolve(const Given& given, Consistency& out) {
  rpc::Metadata metadata;
  if (given.consistency) metadata.values[kConsistencyKey] = *given.consistency;
  if (given.max_staleness) metadata.values[kMaxStalenessKey] = *given.max_staleness;
  if (given.min_revision) metadata.values[kMinRevisionKey] = *given.min_revision;
  metadata.unknown_key = given.unknown;
  metadata.any_key =
      given.consistency || given.max_staleness || given.min_revision || !given.unknown.empty();
  return ResolveConsistency(metadata, given.serializable, given.listener, out);
}
Consistency Accepted(const Given& given) {
  Consistency out;
  const Status status = Resolve(given, out);
  EXPECT_TRUE(status.ok()) << status;
  return out;
}
std::string Refused(const Given& given) {
  Consistency out;
  const Status status = Resolve(given, out);
  EXPECT_EQ(status.code(), StatusCode::kInvalidArgument);
  return std::string(MessageOf(status));
}

const Consistency kBoundedListener = {.mode = ReadMode::kBounded,
                                      .max_staleness = 500 * kMillisecond};

TEST(Consistency, IsLinearizableWhenNothingIsSaid) {
  EXPECT_EQ(Accepted({}), Consistency());
}

TEST(Consistency, EtcdsSerializableFlagBeatsTheListener) {
  EXPECT_EQ(Accepted({.serializable = true, .listener = kBoundedListener}).mode,
            ReadMode::kSerializable);
}

TEST(Consistency, TheListenersDefaultHoldsForUnmodifiedClients) {
  EXPECT_EQ(Accepted({.listener = kBoundedListener}), kBoundedListener);
}

TEST(Consistency, MetadataBeatsTheFlagAndTheListener) {
  const Consistency got =
      Accepted({.consistency = "linearizable", .serializable = true, .listener = kBoundedListener});
  EXPECT_EQ(got.mode, ReadMode::kLinearizable);
  EXPECT_FALSE(got.max_staleness.has_value());
  EXPECT_TRUE(got.trailers);
}

TEST(Consistency, LeasedComesFromMetadataOrTheListenerAndTakesNoStalenessBound) {
  EXPECT_EQ(Accepted({.consistency = "leased"}).mode, ReadMode::kLeased);
  ListenerDefault listener;
  ASSERT_TRUE(ParseListenerDefault("consistency=leased", listener).ok());
  EXPECT_EQ(Accepted({.listener = listener}).mode, ReadMode::kLeased);
  EXPECT_THAT(Refused({.consistency = "leased", .max_staleness = "1s"}), HasSubstr("leased"));
}

TEST(Consistency, BoundedTakesEitherBoundOrBoth) {
  EXPECT_EQ(Accepted({.consistency = "bounded", .max_staleness = "250ms"}).max_staleness,
            250 * kMillisecond);
  EXPECT_EQ(Accepted({.consistency = "bounded", .min_revision = "7"}).min_revision, 7);
  const Consistency both =
      Accepted({.consistency = "bounded", .max_staleness = "2s", .min_revision = "ff/9"});
  EXPECT_EQ(both.max_staleness, 2 * kSecond);
  EXPECT_EQ(both.min_revision, 9);
  EXPECT_EQ(both.session_cluster, 255u);
}

TEST(Consistency, BoundedWithoutABoundIsRefused) {
  EXPECT_THAT(Refused({.consistency = "bounded"}), HasSubstr("coppice-max-staleness"));
  EXPECT_THAT(Refused({.consistency = "bounded", .listener = kBoundedListener}),
              HasSubstr("coppice-consistency"));
  EXPECT_THAT(Refused({.consistency = "bounded", .min_revision = "0"}), HasSubstr("bounded needs"));
}

TEST(Consistency, MaxStalenessWithoutBoundedIsRefused) {
  EXPECT_THAT(Refused({.max_staleness = "1s"}), HasSubstr("coppice-max-staleness"));
  EXPECT_THAT(Refused({.consistency = "serializable", .max_staleness = "1s"}),
              HasSubstr("coppice-max-staleness"));
  EXPECT_THAT(Refused({.max_staleness = "1s", .serializable = true}), HasSubstr("serializable"));
}

TEST(Consistency, MaxStalenessTightensABoundedListener) {
  const Consistency got = Accepted({.max_staleness = "10ms", .listener = kBoundedListener});
  EXPECT_EQ(got.mode, ReadMode::kBounded);
  EXPECT_EQ(got.max_staleness, 10 * kMillisecond);
}

TEST(Consistency, MinRevisionGoesWithEveryMode) {
  for (std::string_view mode : {"linearizable", "leased", "serializable"}) {
    EXPECT_EQ(Accepted({.consistency = mode, .min_revision = "42"}).min_revision, 42);
  }
  const Consistency on_listener = Accepted({.min_revision = "42", .listener = kBoundedListener});
  EXPECT_EQ(on_listener.mode, ReadMode::kBounded);
  EXPECT_EQ(on_listener.max_staleness, 500 * kMillisecond);
  EXPECT_EQ(on_listener.min_revision, 42);
}

TEST(Consistency, UnknownValuesAreRefusedByNameWithWhatIsAccepted) {
  EXPECT_THAT(Refused({.consistency = "strong"}),
              AllOf(HasSubstr("coppice-consistency"), HasSubstr("strong"),
                    HasSubstr("linearizable, leased, bounded or serializable")));
  EXPECT_THAT(Refused({.consistency = ""}), HasSubstr("no value"));
  EXPECT_THAT(Refused({.consistency = "Bounded"}), HasSubstr("coppice-consistency"));
  EXPECT_THAT(Refused({.unknown = "coppice-freshness"}),
              AllOf(HasSubstr("coppice-freshness"), HasSubstr("coppice-min-revision")));
  for (std::string_view bad : {"250", "ms", "-1s", "inf", "1,5s", "1s ", "1w", " 1s", "1S",
                               "99999999999999999999s", "9223372036854775807s"}) {
    EXPECT_THAT(Refused({.consistency = "bounded", .max_staleness = bad}),
                AllOf(HasSubstr("coppice-max-staleness"), HasSubstr("250ms")))
        << bad;
  }
  for (std::string_view bad : {"-1", "x", "1x", "0x10", "/1", "g/1", "1/", "0/1", "-1/1",
                               "9223372036854775808", "10000000000000000/1", "1/2/3"}) {
    EXPECT_THAT(Refused({.min_revision = bad}), HasSubstr("coppice-min-revision")) << bad;
  }
}

TEST(Consistency, RequireLeaderComesFromHasLeader) {
  rpc::Metadata metadata;
  metadata.flag = true;
  Consistency out;
  ASSERT_TRUE(ResolveConsistency(metadata, false, {}, out).ok());
  EXPECT_TRUE(out.require_leader);
  EXPECT_FALSE(out.trailers);
}

TEST(Consistency, ListenerOptionsAreReadFromTheQuery) {
  ListenerDefault out;
  const Consistency& parsed = out;
  ASSERT_TRUE(ParseListenerDefault("consistency=bounded&max-staleness=500ms", out).ok());
  EXPECT_EQ(parsed, kBoundedListener);
  ASSERT_TRUE(ParseListenerDefault("max-staleness=500ms&consistency=bounded", out).ok());
  EXPECT_EQ(parsed, kBoundedListener);
  ASSERT_TRUE(ParseListenerDefault("consistency=serializable", out).ok());
  EXPECT_EQ(out.mode, ReadMode::kSerializable);
  ASSERT_TRUE(ParseListenerDefault("", out).ok());
  EXPECT_EQ(out, ListenerDefault());
  for (std::string_view bad : {"consistency=bounded", "max-staleness=1s", "consistency", "x=1",
                               "consistency=linearizable&max-staleness=1s", "&", "consistency=",
                               "consistency=bounded&max-staleness=1s&min-revision=3"}) {
    EXPECT_EQ(ParseListenerDefault(bad, out).code(), StatusCode::kInvalidArgument) << bad;
  }
}

TEST(Consistency, ListenerPrefixesAreDecodedAndTheirOrderDoesNotMatter) {
  ListenerDefault one;
  ListenerDefault other;
  ASSERT_TRUE(ParseListenerDefault("prefix=/b=+&consistency=leased&prefix=a%2C%ff", one).ok());
  EXPECT_THAT(one.prefixes, testing::ElementsAre("/b=+", "a,\xff"));
  ASSERT_TRUE(ParseListenerDefault("consistency=leased&prefix=a%2c%FF&prefix=/b=+", other).ok());
  EXPECT_EQ(one, other);
  ASSERT_TRUE(ParseListenerDefault("consistency=leased&prefix=/b=+", other).ok());
  EXPECT_NE(one.scope, other.scope);
  for (const auto& [query, why] : {std::pair{"prefix=/a/", "prefix needs consistency="},
                                   {"consistency=leased&prefix=", "prefix is empty"},
                                   {"consistency=leased&prefix", "prefix is empty"},
                                   {"consistency=leased&prefix=a%", "percent-encoded"},
                                   {"consistency=leased&prefix=%4", "percent-encoded"},
                                   {"consistency=leased&prefix=%-1", "percent-encoded"}}) {
    EXPECT_THAT(std::string(MessageOf(ParseListenerDefault(query, one))), HasSubstr(why)) << query;
  }
}

TEST(Consistency, LikelyMistakesOfAListenerAreWarnedOf) {
  const auto warnings = [](const std::string& options) {
    std::vector<std::string> said;
    ListenerDefault out;
    EXPECT_TRUE(
        ParseListenerDefault("consistency=bounded&max-staleness=" + options, out, &said).ok());
    return said;
  };
  EXPECT_THAT(warnings("500m"), testing::ElementsAre(HasSubstr("write 500ms")));
  EXPECT_THAT(warnings("1s&prefix=/config/*"), testing::ElementsAre(HasSubstr("literal *")));
  EXPECT_THAT(warnings("1s&namespace=/a/?watch-start=local"),
              testing::ElementsAre(HasSubstr("separate options with &")));
  for (const char* meant : {"500ms", "2m", "8h20m", "0h30m", "1s&prefix=/a/%2A"}) {
    EXPECT_THAT(warnings(meant), testing::IsEmpty()) << meant;
  }
}

std::string FromAlphabet(Rng& rng, std::string_view alphabet, std::size_t max) {
  std::string text(rng.Below(max + 1), '\0');
  for (char& c : text) c = alphabet[rng.Below(alphabet.size())];
  return text;
}

TEST(ListenerOptions, ANamespaceIsDecodedAndItsKindCoversAllOptions) {
  const auto parsed = [](std::string_view query) {
    ListenerDefault out;
    EXPECT_TRUE(ParseListenerDefault(query, out).ok()) << query;
    return out;
  };
  EXPECT_EQ(parsed("namespace=/a%26%ff").key_namespace, "/a&\xff");
  EXPECT_FALSE(parsed("watch-start=local").has_namespace());
  EXPECT_EQ(parsed("watch-start=consistent"), ListenerDefault());
  std::set<std::uint64_t> kinds;
  for (const char* query : {"namespace=/a/", "namespace=/b/", "namespace=/a/&watch-start=local",
                            "namespace=/a/&consistency=leased", "namespace=/a/&via=h",
                            "namespace=/a/&compaction=allow", "namespace=/a/&sync=zone"}) {
    EXPECT_TRUE(kinds.insert(parsed(query).namespace_kind).second) << query;
  }
  EXPECT_EQ(parsed("namespace=/a/").namespace_kind, 0x5f2bd54a5d485dc4U)
      << "nodes of all releases compare it";
  ListenerDefault inner = parsed("namespace=b/");
  ASSERT_TRUE(EncloseInNamespace("/a/", inner).ok());
  EXPECT_EQ(inner, parsed("namespace=/a/b/"));
  EXPECT_EQ(inner, parsed("namespace=/a/b/"));
  inner = parsed("compaction=allow");
  ASSERT_TRUE(EncloseInNamespace("/a/", inner).ok());
  EXPECT_TRUE(inner.allows_compaction);
  EXPECT_EQ(inner, parsed("namespace=/a/&compaction=allow"));
  for (const std::string& bad : std::vector<std::string>{
           "namespace=", "namespace=a&namespace=b", "namespace=%", "watch-start=now", "compaction",
           "compaction=refuse", "sync", "sync=west",
           "namespace=" + std::string(kNamespaceBytesMax + 1, 'n')}) {
    EXPECT_EQ(ParseListenerDefault(bad, inner).code(), StatusCode::kInvalidArgument) << bad;
  }
}

TEST(Consistency, WhateverTheBytesItIsValidOrInvalidArgument) {
  Rng rng(20'261'121);
  int accepted = 0;
  for (int i = 0; i < 100'000; ++i) {
    rpc::Metadata metadata;
    const std::string mode = rng.Chance(0.1)
                                 ? FromAlphabet(rng, "bounde", 8)
                                 : std::string(NameOf(static_cast<ReadMode>(rng.Below(4))));
    const std::string staleness = FromAlphabet(rng, "0123456789usm-h.", 6);
    const std::string revision = FromAlphabet(rng, "0123456789af/-x", 24);
    if (rng.Chance(0.7)) metadata.values[kConsistencyKey] = mode;
    if (rng.Chance(0.5)) metadata.values[kMaxStalenessKey] = staleness;
    if (rng.Chance(0.5)) metadata.values[kMinRevisionKey] = revision;
    metadata.any_key = rng.Chance(0.9);
    Consistency out;
    const Status status = ResolveConsistency(metadata, rng.Chance(0.5), kBoundedListener, out);
    if (!status.ok()) {
      ASSERT_EQ(status.code(), StatusCode::kInvalidArgument);
      continue;
    }
    ++accepted;
    ASSERT_TRUE(!out.max_staleness || out.mode == ReadMode::kBounded);
    ASSERT_TRUE(out.mode != ReadMode::kBounded || out.max_staleness || out.min_revision > 0);
    ASSERT_GE(out.min_revision, 0);
    ASSERT_GE(out.max_staleness.value_or(0), 0);
  }
  EXPECT_GT(accepted, 10'000);
}

TEST(Duration, ReadsEachUnit) {
  const std::pair<std::string_view, Micros> kCases[] = {
      {"500us", 500},       {"250ms", 250 * kMillisecond}, {"2s", 2 * kSecond},
      {"1m", 60 * kSecond}, {"1h", 3600 * kSecond},        {"0s", 0}};
  for (const auto& [text, expected] : kCases) {
    Micros got = -1;
    EXPECT_TRUE(ParseDuration(text, got)) << text;
    EXPECT_EQ(got, expected) << text;
  }
}

TEST(Duration, FormatsWithoutMakingAnythingLookFresher) {
  EXPECT_EQ(FormatDuration(0), "0us");
  EXPECT_EQ(FormatDuration(999), "999us");
  EXPECT_EQ(FormatDuration(12 * kMillisecond), "12ms");
  EXPECT_EQ(FormatDuration(12 * kMillisecond + 1), "13ms");
  Micros back = 0;
  EXPECT_TRUE(ParseDuration(FormatDuration(3 * kSecond), back));
  EXPECT_EQ(back, 3 * kSecond);
}

TEST(Consistency, TheStrictestOfRepeatedValuesHolds) {
  EXPECT_EQ(Accepted({"bounded,linearizable", "1s"}), Accepted({"linearizable"}));
  EXPECT_EQ(Accepted({"linearizable , leased,"}), Accepted({"linearizable"}));
  EXPECT_EQ(Accepted({"leased,bounded", "1s"}), Accepted({"leased"}));
  EXPECT_EQ(Accepted({"serializable,bounded", "2s,5ms,1m", "3,a/2,9,4"}),
            Accepted({"bounded", "5ms", "a/9"}));
}

TEST(Consistency, EveryRepeatedValueMustBeValid) {
  EXPECT_THAT(Refused({"linearizable,fast"}), HasSubstr("fast"));
  EXPECT_THAT(Refused({","}), HasSubstr("coppice-consistency"));
  EXPECT_THAT(Refused({"bounded,linearizable", "1,5s"}), HasSubstr("duration"));
  EXPECT_THAT(Refused({.min_revision = "a/1,b/1"}), HasSubstr("different clusters"));
}

}  // namespace
}  // namespace coppice::api
