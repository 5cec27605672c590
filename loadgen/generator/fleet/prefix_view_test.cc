#include "loadgen/generator/fleet/prefix_view.h"

#include <gtest/gtest.h>

namespace coppice::loadgen {
namespace {

constexpr auto kNext = PrefixView::Verdict::kNext;
constexpr auto kGap = PrefixView::Verdict::kGap;
constexpr auto kRepeat = PrefixView::Verdict::kRepeat;

// At revision 10, key 0 has version 3 and key 1 does not exist.
PrefixView ListedView() {
  PrefixView view(2);
  view.AddListed(0, 3);
  view.EndList(10);
  return view;
}

TEST(PrefixView, FollowsPutsAndDeletions) {
  PrefixView view = ListedView();
  EXPECT_EQ(view.Apply(0, 4, 12), kNext);
  EXPECT_EQ(view.Apply(1, 1, 20), kNext);
  EXPECT_EQ(view.Apply(0, 0, 21), kNext);
  EXPECT_EQ(view.Apply(1, 0, 21), kNext);
  EXPECT_EQ(view.Apply(0, 1, 22), kNext);
  EXPECT_EQ(view.revision(), 22);
  EXPECT_TRUE(view.Has(0));
  EXPECT_FALSE(view.Has(1));
}

TEST(PrefixView, AMissedPutIsOneGap) {
  PrefixView view = ListedView();
  EXPECT_EQ(view.Apply(0, 5, 12), kGap);
  EXPECT_EQ(view.Apply(0, 6, 13), kNext);
}

TEST(PrefixView, AMissedCreationOrDeletionIsAGap) {
  EXPECT_EQ(ListedView().Apply(1, 2, 12), kGap);
  EXPECT_EQ(ListedView().Apply(1, 0, 12), kGap);
  EXPECT_EQ(ListedView().Apply(0, 1, 12), kGap);
}

TEST(PrefixView, AnEventThatWasSeenOrListedIsARepeat) {
  PrefixView view = ListedView();
  EXPECT_EQ(view.Apply(0, 3, 10), kRepeat);
  EXPECT_EQ(view.Apply(0, 4, 12), kNext);
  EXPECT_EQ(view.Apply(0, 4, 12), kRepeat);
  EXPECT_EQ(view.Apply(0, 3, 10), kRepeat);
  EXPECT_EQ(view.Apply(0, 5, 13), kNext);
}

TEST(PrefixView, ANewListExcusesCompactedEvents) {
  PrefixView view = ListedView();
  view.Clear();
  EXPECT_EQ(view.revision(), 0);
  view.AddListed(1, 7);
  view.EndList(50);
  EXPECT_EQ(view.Apply(1, 8, 51), kNext);
  EXPECT_EQ(view.Apply(0, 1, 52), kNext);
}

TEST(PrefixView, AForeignKeyOnlyHasToBeInOrder) {
  PrefixView view = ListedView();
  view.AddListed(SIZE_MAX, 1);
  EXPECT_EQ(view.Apply(2, 9, 12), kNext);
  EXPECT_EQ(view.Apply(2, 10, 11), kRepeat);
}

}  // namespace
}  // namespace coppice::loadgen
