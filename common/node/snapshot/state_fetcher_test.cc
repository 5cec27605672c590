#include "common/node/snapshot/state_fetcher.h"

#include "common/node/testing/state_fetcher_fixture.h"

namespace coppice::node {
namespace {

TEST_F(StateFetcherTest, AFarTransferExceedsThirtyMegabytesASecond) {
  Fill(45);
  Begin();
  EXPECT_GT(Finish(), 30);
  EXPECT_LT(most_skipped_, FetchDepth::kPartsMax);
}

TEST_F(StateFetcherTest, APipelinedTransferKeepsToItsRate) {
  Fill(20);
  Begin(15'000'000);
  EXPECT_LE(Finish(), 15);
  EXPECT_GT(most_skipped_, 0U);
}

TEST_F(StateFetcherTest, ANearSourceIsAskedForOnePartAtATime) {
  delayed_.delay = 0;
  Fill(5);
  Begin();
  Finish();
  EXPECT_EQ(most_skipped_, 0U);
}

TEST_F(StateFetcherTest, ALostConnectionResumesAtTheFirstMissingPart) {
  Fill(15);
  Begin();
  while (most_skipped_ < 4) Step();
  network_.Cut([](const io::Hello&, const io::Hello&) { return true; });
  Finish();
  EXPECT_EQ(fetcher_->counts().resumed, 1);
  EXPECT_EQ(fetcher_->counts().sources_lost, 0);
}

TEST_F(StateFetcherTest, RefusedDialsCostNoTime) {
  Fill(1);
  BeginWith({"closed", "closed", "closed", "far"});
  Finish();
  EXPECT_LT(elapsed(), SourceRace::kHeadStart / 2);
}

TEST_F(StateFetcherTest, AHealthyFirstSourceIsTheOnlyOneDialed) {
  Fill(3);
  BeginWith({"far", "slow"});
  Finish();
  EXPECT_EQ(dialer_.dials, 1);
}

TEST_F(StateFetcherTest, ManyDeadHostsCostAFewHeadStarts) {
  Fill(1);
  std::vector<std::string> hosts(20, "hole");
  hosts.emplace_back("far");
  BeginWith(hosts);
  Finish();
  EXPECT_LT(elapsed(), 6 * SourceRace::kHeadStart);
  EXPECT_LT(turn_count_, 50);
}

TEST_F(StateFetcherTest, ASourceThatConnectsButDoesNotAnswerCostsAHeadStart) {
  Fill(1);
  BeginWith({"mute", "mute", "far"});
  Finish();
  EXPECT_LT(elapsed(), 3 * SourceRace::kHeadStart);
}

TEST_F(StateFetcherTest, SourcesThatConnectTogetherAreAskedInOrder) {
  Fill(3);
  BeginWith({"hole", "far", "slow"});
  while (fetcher_->source().empty()) Step();
  EXPECT_EQ(fetcher_->source(), "far");
  Finish();
  EXPECT_EQ(first_parts_, 1);
}

TEST_F(StateFetcherTest, OnlyTheWinnerOfARaceSendsMoreThanOnePart) {
  Fill(3);
  Begin();
  Finish();
  const int alone = std::exchange(later_parts_, 0);
  BeginWith({"slow", "far"});
  while (fetcher_->source().empty()) Step();
  EXPECT_EQ(fetcher_->source(), "slow");
  EXPECT_EQ(dialer_.dials, 3);
  slow_.delay = delayed_.delay;
  Finish();
  EXPECT_LE(later_parts_, alone);
  EXPECT_EQ(sender_.sent(), 2U);
}

TEST_F(StateFetcherTest, ASourceThatDiesInATransferIsReplacedAtOnce) {
  Fill(5);
  io::TransportOptions options;
  options.hello.node_id = 3;
  const std::unique_ptr<io::Transport> doomed = network_.Join(options);
  network_.Listen(*doomed, "doomed", 1, [this](const io::Hello&) { return &delayed_; });
  BeginWith({"doomed", "far"});
  while (!fetcher_->receiving()) Step();
  // The handler is shared with "far", so it must hear of the close, which a crash would not tell
  // it.
  network_.Cut([](const io::Hello&, const io::Hello&) { return true; });
  Step();
  network_.CloseProcess(*doomed);
  Finish();
  EXPECT_LT(elapsed(), 2 * kSecond);
  EXPECT_EQ(fetcher_->counts().sources_lost, 1);
}

TEST_F(StateFetcherTest, TheErrorNamesEachSourceAndItsCause) {
  BeginWith({"mute", "closed", "hole"});
  while (fetcher_->busy()) Step();
  EXPECT_LT(elapsed(), 12 * kSecond);
  EXPECT_EQ(MessageOf(fetcher_->Take()->status()),
            "closed:1: cannot reach closed:1: Connection refused; mute:1: it does not answer; "
            "hole:1: it does not answer");
}

TEST_F(StateFetcherTest, WhenAllSourcesRefuseEachIsDialedOnceASecond) {
  CatchUp catch_up(turns_, host_, dialer_, target_.store(),
                   {.storage = storage_, .place = {}, .bytes_per_s = 1});
  for (int ms = 0; ms < 4500; ++ms) {
    catch_up.Step(clock_.now);
    catch_up.Want(clock_.now, UrlsOf({"closed", "closed"}), {.at_least = Index(1)});
    ASSERT_TRUE(catch_up.needed()) << "the node must not become ready between attempts";
    Step();
  }
  EXPECT_EQ(dialer_.dials, 10);
}

TEST_F(StateFetcherTest, PartsMayBeRequestedInAnyOrder) {
  Fill(4);
  StatePart third;
  ASSERT_TRUE(DecodeStatePart(Ask({.from = "", .skip = 2}), third));
  StatePart second;
  ASSERT_TRUE(DecodeStatePart(Ask({.snapshot = third.snapshot, .from = "", .skip = 1}), second));
  StatePart next;
  const mvcc::KvEngine::Write& end = second.rows.back();
  ASSERT_TRUE(DecodeStatePart(Ask({third.snapshot, end.family, end.key + '\0'}), next));
  EXPECT_EQ(next.rows.front().key, third.rows.front().key);
  StatePart beyond;
  ASSERT_TRUE(DecodeStatePart(Ask({.snapshot = third.snapshot, .from = "", .skip = 9}), beyond));
  EXPECT_TRUE(beyond.last && beyond.rows.empty());
}

TEST_F(StateFetcherTest, OffersThatWereTurnedDownKeepNoOtherNodeOut) {
  Fill(2);
  const auto gets_offer = [this](std::uint64_t fetcher) {
    StatePart part;
    return DecodeStatePart(Ask({.from = ""}, fetcher), part);
  };
  for (int attempt = 0; attempt < 5; ++attempt) {
    EXPECT_TRUE(gets_offer(1));
    EXPECT_TRUE(gets_offer(2));
  }
  EXPECT_TRUE(gets_offer(3));
  EXPECT_TRUE(gets_offer(4));
  EXPECT_FALSE(gets_offer(5)) << "each of the four may still take up its latest offer";
}

TEST_F(StateFetcherTest, ASourceWithoutFilesSendsPipelinedRowsAndResumes) {
  rows_source_ = true;
  Fill(15);
  Begin();
  while (most_skipped_ < 4) Step();
  network_.Cut([](const io::Hello&, const io::Hello&) { return true; });
  Finish();
  EXPECT_EQ(fetcher_->counts().resumed, 1);
  EXPECT_EQ(fetcher_->counts().as_files, 0);
}

TEST_F(StateFetcherTest, RowsAreSentIfTheFetcherCannotOpenOrHoldTheFiles) {
  Fill(2);
  const auto gets_rows = [this](StateQuestion::Files files) {
    StatePart part;
    EXPECT_TRUE(DecodeStatePart(Ask({.from = "", .skip = 0, .files = std::move(files)}), part));
    return !part.rows.empty();
  };
  EXPECT_FALSE(gets_rows({"memory", UINT64_MAX}));
  EXPECT_TRUE(gets_rows({"rocksdb/6", UINT64_MAX}));
  EXPECT_TRUE(gets_rows({"memory", 1U << 20}));
}

TEST_F(StateFetcherTest, FetchedFilesSurviveAPowerLoss) {
  Fill(2);
  Begin();
  Finish();
  EXPECT_EQ(fetcher_->counts().as_files, 1);
  const auto before = disk_.Image();
  Rng rng(1);
  disk_.Crash(rng);
  EXPECT_TRUE(disk_.Image() == before);
}

class InterruptedFetchTest : public StateFetcherTest {
 protected:
  void FetchHalf(const std::vector<std::string>& hosts) {
    Fill(6);
    BeginWith(hosts, 4U << 20);
    while (disk_.UsedBytes() < 2U << 20) Step();
  }
};

TEST_F(InterruptedFetchTest, ItResumesAfterMinutesOfSilence) {
  FetchHalf({"far", "closed"});
  far_stalls_ = true;
  Wait(200 * kSecond);
  EXPECT_EQ(fetcher_->progress().problem, "the source does not answer");
  EXPECT_FALSE(fetcher_->receiving());
  far_stalls_ = false;
  Finish();
  EXPECT_EQ(first_parts_, 1);
}

TEST_F(InterruptedFetchTest, BothEndsGiveUpAfterALongerSilence) {
  const std::shared_ptr<mvcc::KvEngine> engine = source_.store().engine();
  FetchHalf({"far"});
  const auto users = engine.use_count();
  far_stalls_ = true;
  Wait(kTransferSilenceMax + 5 * kSecond);
  EXPECT_FALSE(fetcher_->busy());
  EXPECT_EQ(disk_.UsedBytes(), 0U);
  EXPECT_EQ(engine.use_count(), users - 1) << "the source still has the checkpoint";
}

TEST_F(InterruptedFetchTest, ASilentSourceIsReplacedByOneThatAnswers) {
  slow_.delay = delayed_.delay;
  FetchHalf({"far", "slow"});
  far_stalls_ = true;
  Finish();
  EXPECT_EQ(fetcher_->counts().sources_lost, 1);
  EXPECT_LT(elapsed(), 2 * TransferPatience::kWaitMin);
}

TEST_F(InterruptedFetchTest, ASuspendedFetcherKeepsItsSource) {
  FetchHalf({"far", "slow"});
  far_stalls_ = true;
  Step(100 * kSecond);
  Wait(kSecond);
  far_stalls_ = false;
  Finish();
  EXPECT_EQ(dialer_.dials, 1);
}

TEST_F(InterruptedFetchTest, AnAbortedPartIsRequestedAgain) {
  FetchHalf({"far"});
  refusal_ = MakeStatus(StatusCode::kUnavailable, "response aborted");
  Finish();
  EXPECT_EQ(first_parts_, 1);
  EXPECT_EQ(fetcher_->counts().resumed, 1);
}

TEST_F(InterruptedFetchTest, DamagedFilesAreRejectedAndTheNextAttemptAsksForRows) {
  FetchHalf({"far"});
  ASSERT_TRUE(disk_.FlipBit("/d/store-1/rev.rows", 5000, 3).ok());
  while (fetcher_->busy()) Step();
  EXPECT_EQ(MessageOf(fetcher_->Take()->status()),
            "far:1: its snapshot is unusable: checksum mismatch");
  Begin();
  Finish();
  EXPECT_EQ(fetcher_->counts().as_files, 0);
}

TEST(TransferPatience, WaitsForAsLongAsStartingOverWouldTake) {
  TransferPatience patience;
  Time now = 0;
  const auto seconds_until_stalled = [&] {
    while (!patience.stalled()) patience.Step(now += kSecond, /*waiting=*/true);
    return patience.silent_for() / kSecond;
  };
  for (int i = 0; i < 50; ++i) {
    patience.Step(now += kSecond, /*waiting=*/i % 2 == 0);
    patience.Heard();
  }
  EXPECT_EQ(seconds_until_stalled(), 50);
  patience.NewSource(now);
  EXPECT_EQ(seconds_until_stalled(), 20);
  patience.NewSource(now);
  EXPECT_EQ(seconds_until_stalled(), 40);
}

TEST(FetchDepth, ShrinksWhenPartsOnlyQueue) {
  constexpr Micros kTrip = 100 * kMillisecond;
  FetchDepth depth;
  for (int i = 0; i < 20; ++i) depth.OnPart(2 * kTrip, kTrip, 128U << 20);
  EXPECT_EQ(depth.parts(), FetchDepth::kPartsMax);
  for (int i = 0; i < 20; ++i) depth.OnPart(kSecond, kTrip, 128U << 20);
  EXPECT_EQ(depth.parts(), 1U);
}

}  // namespace
}  // namespace coppice::node
