#include "common/replica/lineage.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/base/coding.h"
#include "common/base/rng.h"
#include "common/replica/testing/lineages.h"
#include "common/replica/version/cluster_version.h"

namespace coppice::replica {
namespace {

bool DivergeBothWays(const Lineage& a, const Lineage& b) {
  EXPECT_EQ(Diverge(a, b), Diverge(b, a));
  return Diverge(a, b);
}

TEST(Lineage, AHistoryIsNamedByItsNewestTermOrNotAtAll) {
  const Lineage image = Written(Elected({}, 0xa1), 5);
  EXPECT_EQ(HistoryName(image), "00000000000000a1");
  EXPECT_EQ(HistoryName(Elected(image, 0xb2)), "00000000000000b2");
  EXPECT_EQ(HistoryName({Elected(image, 0xb2).terms, image.last}), "00000000000000b2");
  EXPECT_EQ(HistoryName(Elected(image, 0)), "");
  EXPECT_EQ(HistoryName({}), "");
}

TEST(Lineage, ARecreatedClusterDivergesHoweverLongItsLogIs) {
  const Lineage old = Written(Elected({}, 1), 10);
  for (const std::uint64_t entries : {0U, 10U, 1000U}) {
    EXPECT_TRUE(DivergeBothWays(old, Written(Elected({}, 2), entries)));
  }
  EXPECT_FALSE(DivergeBothWays(old, {}));
}

TEST(Lineage, VotersThatWereRolledBackDivergeWithTheirFirstElection) {
  const Lineage image = Written(Elected({}, 1), 10);
  for (const Lineage& lost : {Written(image, 1), Elected(image, 2), Elected(image, 2, 5),
                              Elected(Written(image, 5), 2)}) {
    EXPECT_FALSE(DivergeBothWays(lost, image)) << "only behind";
    EXPECT_TRUE(DivergeBothWays(lost, Elected(image, 3)));
    EXPECT_TRUE(DivergeBothWays(lost, Written(Elected(image, 3), 100)));
  }
}

TEST(Lineage, NoTwoViewsOfOneHistoryDivergeWhateverIdsTheyLack) {
  Rng rng(1);
  std::vector<Lineage> nodes(4);
  std::vector<Lineage> views;
  for (std::uint64_t id = 1; id <= 2 * kTermStartsMax; ++id) {
    const std::uint64_t terms_later = 1 + rng.Below(3);
    const std::uint64_t entries = rng.Below(3);
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      nodes[i] = Elected(nodes[i], rng.Below(3) < i ? 0 : id, terms_later);
      views.push_back(nodes[i]);
      nodes[i] = Written(nodes[i], entries);
      views.push_back(nodes[i]);
    }
  }
  for (int i = 0; i < 5000; ++i) {
    ASSERT_FALSE(Diverge(views[rng.Below(views.size())], views[rng.Below(views.size())]));
  }
}

TEST(Lineage, AFullListKeepsTheOldestTerm) {
  const Lineage early = Elected(Elected({}, 1), 2);
  Lineage late = early;
  for (std::uint64_t id = 3; id < 2 * kTermStartsMax; ++id) late = Elected(late, id);
  EXPECT_EQ(late.terms->size(), kTermStartsMax);
  EXPECT_TRUE(DivergeBothWays(late, Elected({}, 999)));
  EXPECT_FALSE(DivergeBothWays(late, early));
  EXPECT_TRUE(IsUnverifiable(late, early));
  EXPECT_FALSE(IsUnverifiable(early, late));
  EXPECT_FALSE(IsUnverifiable(Elected(late, 999), late));
}

TEST(Lineage, AnOldVersionRecordSuppliesTheIdsThatANodeSkipped) {
  const Lineage leader = Elected(Elected({}, 1), 2);
  std::string record = EncodeClusterVersion({Term(2)});
  PutBytesField(record, 5, EncodeTermStarts(*leader.terms));
  const EntryPtr entry = Entry::Make(Term(2), Index(3), RecordKind::kControl, record);
  EXPECT_EQ(*Extended(Elected(Elected({}, 0), 2).terms, *entry, Term(2)), *leader.terms);
  EXPECT_EQ(Extended(leader.terms, *entry, Term(2)), leader.terms);
}

TEST(Lineage, AFrameOmitsTheTermsThatTheReceiverKnows) {
  const Lineage sent = Elected(Elected({}, 1), 2);
  Lineage received;
  ASSERT_TRUE(DecodeLineage(EncodeLineage(sent), received));
  const std::string update = EncodeLineage(Written(sent, 5), sent.terms.get());
  EXPECT_EQ(update.size(), 4U);
  ASSERT_TRUE(DecodeLineage(update, received));
  EXPECT_EQ(*received.terms, *sent.terms);
  EXPECT_EQ(received.last, Written(sent, 5).last);
}

TEST(Lineage, AMalformedListIsEmpty) {
  const std::string one = EncodeTermStarts(*Elected({}, 1).terms);
  EXPECT_TRUE(DecodeTermStarts(one + one)->empty());
  EXPECT_TRUE(DecodeTermStarts(one.substr(0, one.size() - 1))->empty());
}

}  // namespace
}  // namespace coppice::replica
