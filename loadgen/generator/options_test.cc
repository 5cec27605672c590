#include "loadgen/generator/options.h"

#include <gtest/gtest.h>

#include "loadgen/generator/workload.h"

namespace coppice::loadgen {
namespace {

TEST(Options, EndpointsIsTarget) {
  const auto options = ParseRun({"range", "--endpoints", "http://a:1,b:2"});
  ASSERT_TRUE(options.ok());
  ASSERT_EQ(options->targets.size(), 2U);
  EXPECT_EQ(options->targets[0].Name(), "a:1");
  EXPECT_EQ(MessageOf(ParseRun({"range", "--endpoints=a"}).status()),
            "--endpoints: 'a' is not host:port");
  EXPECT_FALSE(ParseRun({"range", "--endpoints=a:1", "--target=b:2"}).ok());
}

TEST(Options, SizesTakeUnits) {
  const auto size_of = [](const std::string& text) {
    const auto options = ParseRun({"put", "--target=a:1", "--value-size", text});
    return options.ok() ? options->value_size : 0;
  };
  EXPECT_EQ(size_of("1KiB"), 1024U);
  EXPECT_EQ(size_of("1.5kB"), 1500U);
  EXPECT_EQ(size_of("1MiB"), 1U << 20);
  EXPECT_EQ(size_of("0100"), 100U);
  for (const char* text : {"63", "2MiB", "-1KiB", "KiB", ""}) EXPECT_EQ(size_of(text), 0U) << text;
}

TEST(Options, ExistingKeysRefuseEverythingThatWrites) {
  const auto accepts = [](std::vector<std::string> words) {
    words.insert(words.end(), {"--target=a:1", "--existing-keys"});
    return ParseRun(words).ok();
  };
  for (const char* scenario : {"put", "txn", "mixed", "watch", "grant", "keepalive", "kube"}) {
    EXPECT_FALSE(accepts({scenario})) << scenario;
  }
  for (const char* option : {"--preload", "--record=f", "--watchers=1"}) {
    EXPECT_FALSE(accepts({"range", option})) << option;
  }
  EXPECT_FALSE(accepts({"put", "--read-ratio=1"}));
  EXPECT_TRUE(accepts({"mixed", "--read-ratio=1", "--list-ratio=0.1"}));
  EXPECT_TRUE(accepts({"list", "--prefix=/a/prefix/of/more/than/24/bytes/"}));
  EXPECT_TRUE(accepts({"range", "--prefix="}));
}

TEST(Options, ListRatioIsAShareOfTheReads) {
  const auto options = ParseRun({"mixed", "--target=a:1", "--read-ratio=0.8", "--list-ratio=0.25",
                                 "--list-keys=10", "--operations=10000"});
  ASSERT_TRUE(options.ok());
  MixedSource source(*options);
  int puts = 0;
  int lists = 0;
  for (Op op; source.Next(op);) {
    puts += op.kind == OpKind::kPut;
    lists += op.kind == OpKind::kList && op.end_key - op.key == 10;
  }
  EXPECT_NEAR(puts, 2000, 200);
  EXPECT_NEAR(lists, 2000, 200);
  EXPECT_FALSE(ParseRun({"mixed", "--target=a:1", "--list-ratio=0.1", "--record=f"}).ok());
}

TEST(Options, NumbersAndDurationsAreTrimmedButThePrefixIsNot) {
  const auto options =
      ParseRun({"put", "--target=a:1\r", "--keys= 7 ", "--duration=2s\r", "--prefix=p "});
  ASSERT_TRUE(options.ok()) << options.status();
  EXPECT_EQ(options->keys, 7U);
  EXPECT_EQ(options->duration, 2 * kSecond);
  EXPECT_EQ(options->prefix, "p ");
}

}  // namespace
}  // namespace coppice::loadgen
