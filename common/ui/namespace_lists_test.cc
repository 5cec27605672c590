#include "common/ui/namespace_lists.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/ui/problems.h"
#include "common/ui/testing/polled_cluster.h"

namespace coppice::ui {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;
using testing::SizeIs;
using testing::StartsWith;

std::set<std::string> Thousand(const std::string& prefix) {
  std::set<std::string> names;
  for (int i = 1000; i < 2000; ++i) names.insert(prefix + std::to_string(i));
  return names;
}

class NamespaceListsTest : public testing::Test, public PolledCluster {
 protected:
  std::uint64_t Serve(const std::string& node, const std::set<std::string>& names) {
    Node(node).set_namespaces_digest(lists.AddOwn(names));
    return Node(node).namespaces_digest();
  }
  std::vector<std::string> Texts(bool with_names = true) {
    std::vector<std::string> texts;
    for (const Problem& each : DescribeOverlaps(views(), lists.FindOverlaps(), with_names)) {
      texts.push_back(each.text());
    }
    return texts;
  }

  NamespaceLists lists;
};

TEST_F(NamespaceListsTest, SharingAndDeliberateNestingAreNoOverlap) {
  Serve("p1", {"/a/", "/same", "/team", "b:"});
  Serve("p2", {"/a/b/", "/a/c", "/same", "/team/a", "b:c"});
  EXPECT_EQ(Serve("p3", {}), 0U);
  EXPECT_THAT(Texts(), IsEmpty());
}

TEST_F(NamespaceListsTest, AnAccidentNamesThePairUntilOneSideLeaves) {
  const std::uint64_t outer = Serve("p1", {"/team-a"});
  Serve("p2", {"/team-ab\xff\x1b"});
  Serve("l1", {"/team-a", "/team-a/x/"});
  EXPECT_THAT(
      Texts(),
      ElementsAre(StartsWith(R"("/team-a" at l1, p1 contains "/team-ab\xff\x1b" at p2. Clients)")));
  EXPECT_THAT(Texts(false), ElementsAre(StartsWith("A namespace at l1, p1 contains one at p2.")));
  EXPECT_THAT(Texts(false), ElementsAre(Not(HasSubstr("team"))));
  lists.Retain({outer});
  EXPECT_THAT(Texts(), IsEmpty());
}

TEST_F(NamespaceListsTest, ADeliberateParentDoesNotHideAnAccident) {
  Serve("p1", {"/t", "/t/a"});
  Serve("p2", {"/t/a-test/", "/t/b"});
  EXPECT_THAT(Texts(), ElementsAre(StartsWith(R"("/t/a" at p1 contains "/t/a-test/" at p2. C)")));
}

TEST_F(NamespaceListsTest, ManyOverlapsAreCounted) {
  Serve("p1", {"/t"});
  Serve("p2", Thousand("/t"));
  EXPECT_EQ(lists.FindOverlaps().count, 1000U);
  EXPECT_THAT(Texts(), ElementsAre(HasSubstr(R"("/t1004" at p2. And 995 more.)")));
}

TEST_F(NamespaceListsTest, AListIsSentOnceAndOnlyToAPeerThatLacksIt) {
  const std::uint64_t digest = Serve("p1", Thousand("/"));
  EXPECT_EQ(Serve("p2", Thousand("/")), digest);
  Sample answer;
  lists.Offer(digest, {}, answer);
  lists.Offer(digest, lists.Request(false), answer);
  EXPECT_THAT(answer.namespaces(), IsEmpty());
  const FiguresRequest cold = NamespaceLists().Request(false);
  for (int i = 0; i < 2; ++i) {
    lists.Offer(digest, DecodeFiguresRequest(cold.SerializeAsString()), answer);
  }
  Sample got;
  ASSERT_TRUE(DecodeSample(answer.SerializeAsString(), got));
  ASSERT_THAT(got.namespaces(), SizeIs(1));
  EXPECT_THAT(got.namespaces(0).names(), SizeIs(1000));
}

TEST_F(NamespaceListsTest, MemoryAndSamplesAreBounded) {
  const FiguresRequest cold = NamespaceLists().Request(false);
  Sample answer;
  std::uint64_t last = 0;
  for (char c = 'a'; c < 'k'; ++c) {
    last = Serve(std::string("p") + c, Thousand(std::string(1000, c)));
    lists.Offer(last, cold, answer);
  }
  EXPECT_THAT(answer.namespaces(), SizeIs(1));
  EXPECT_THAT(lists.Request(false).known_namespaces(), SizeIs(10));
  EXPECT_THAT(Texts(), ElementsAre(HasSubstr("2 nodes")));
  lists.Retain({last});
  EXPECT_FALSE(lists.Has(last)) << "it fits now, so it is asked for again";
}

}  // namespace
}  // namespace coppice::ui
