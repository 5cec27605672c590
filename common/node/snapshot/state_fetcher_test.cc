#include "common/node/snapshot/state_fetcher.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/io/testing/delayed_handler.h"
#include "common/io/testing/memory_transport.h"
#include "common/links/request_server.h"
#include "common/mvcc/testing/harness.h"
#include "common/node/services/state_sender.h"
#include "common/node/snapshot/catch_up.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"

namespace coppice::node {
namespace {

// Dials to the host "hole" never end, as if its packets were dropped.
class HoledTransport final : public io::Transport {
 public:
  explicit HoledTransport(const std::unique_ptr<io::Transport>& real) : real_(real) {}
  void Dial(const std::string& host, std::uint16_t port, io::ConnectionClass connection_class,
            io::ConnectionHandler& handler, OnFailure on_failure) override {
    ++dials;
    if (host != "hole")
      return real_->Dial(host, port, connection_class, handler, std::move(on_failure));
    held_.push_back(std::move(on_failure));
  }
  void FailHeld() {
    for (const auto& fail : std::exchange(held_, {}))
      fail({MakeStatus(StatusCode::kUnavailable, "timed out")});
  }

  int dials = 0;

 private:
  const std::unique_ptr<io::Transport>& real_;
  std::vector<OnFailure> held_;
};

// A fetcher that is 100 ms from its source, on the test's clock.
class StateFetcherTest : public testing::Test, public api::Node, public io::TurnTask {
 protected:
  StateFetcherTest() {
    delayed_.delay = 100 * kMillisecond;
    slow_.delay = 1050 * kMillisecond;
    sender_.Register(methods_);
    io::TransportOptions options;
    options.hello.node_id = 1;
    near_ = network_.Join(options);
    options.hello.node_id = 2;
    far_ = network_.Join(options);
    network_.Listen(*far_, "far", 1, [this](const io::Hello&) { return &delayed_; });
    network_.Listen(*far_, "mute", 1, [this](const io::Hello&) { return &mute_; });
    network_.Listen(*far_, "slow", 1, [this](const io::Hello&) { return &slow_; });
    const auto open = [this]() -> StatusOr<std::unique_ptr<mvcc::KvEngine>> {
      return place_.Open();
    };
    fetcher_.emplace(turns_, host_, dialer_, target_.store(), StateFetcher::Directory{open, [] {}},
                     Rng(1));
  }
  ~StateFetcherTest() override {
    while (host_.Work()) {
    }
    fetcher_.reset();
    dialer_.FailHeld();
    network_.DeliverAll();
  }

  void Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) override {
    StateQuestion question;
    ASSERT_TRUE(DecodeStateQuestion(request.bytes, question));
    ++(question.snapshot == 0 ? first_parts_ : later_parts_);
    most_skipped_ = std::max(most_skipped_, question.skip.value_or(0));
    if (old_source_) question.skip.reset();
    const std::string bytes = EncodeStateQuestion(question);
    api::Request passed = request;
    passed.bytes = bytes;
    methods_.Handle(passed, std::move(replier));
  }
  // The fetcher gets only the turns that it asks for.
  void OnTurn(Time now) override {
    ++turn_count_;
    fetcher_->Step(now);
    turns_.At(fetcher_->NextDeadline());
  }

  void Fill(int megabytes) {
    for (int i = 0; i < 10 * megabytes; ++i) {
      source_.Put("k" + std::to_string(i), std::string(100'000, static_cast<char>('a' + i % 26)));
    }
  }
  static std::vector<api::Url> UrlsOf(const std::vector<std::string>& hosts) {
    std::vector<api::Url> urls;
    for (const std::string& host : hosts) {
      urls.emplace_back().host = host;
      urls.back().port = 1;
    }
    return urls;
  }
  // "closed" refuses, "hole" never connects, "mute" never answers, and "slow" answers late.
  void BeginWith(const std::vector<std::string>& hosts, std::uint64_t bytes_per_s = 128U << 20) {
    began_ = clock_.now;
    fetcher_->Begin(UrlsOf(hosts), Index(1), bytes_per_s);
  }
  void Begin(std::uint64_t bytes_per_s = 128U << 20) { BeginWith({"far"}, bytes_per_s); }
  Micros elapsed() const { return clock_.now - began_; }
  void Step() {
    clock_.now += kMillisecond;
    loop_.DriveWake();
    loop_.DriveTurn([this] {
      delayed_.Release();
      slow_.Release();
      while (host_.Work()) {
      }
      network_.DeliverAll();
    });
  }
  // Returns the rate in MB/s, and expects the copy to have the source's rows.
  double Finish() {
    while (fetcher_->busy()) Step();
    StatusOr<StateFetcher::Fetched> fetched = *fetcher_->Take();
    EXPECT_TRUE(fetched.ok()) << fetched.status();
    if (!fetched.ok()) return 0;
    fetched->state = nullptr;
    EXPECT_TRUE(RowsOf(*place_.Open()) == RowsOf(*source_.store().engine()));
    return static_cast<double>(fetched->bytes) / static_cast<double>(clock_.now - began_);
  }
  static std::vector<std::pair<std::string, std::size_t>> RowsOf(mvcc::KvEngine& engine) {
    std::vector<std::pair<std::string, std::size_t>> rows;
    const auto note = [&rows](std::string_view key, std::string_view value) {
      rows.emplace_back(key, std::hash<std::string_view>()(value));
      return true;
    };
    EXPECT_TRUE(engine.TakeSnapshot()->Scan(mvcc::KvEngine::Family::kRev, "", "", note).ok());
    return rows;
  }
  std::string Ask(const StateQuestion& question) {
    Client client;
    const std::string bytes = EncodeStateQuestion(question);
    api::Request request;
    request.method = api::Method::kState;
    request.bytes = bytes;
    methods_.Handle(request, std::make_unique<TestReplier>(client));
    while (client.answers == 0) Step();
    while (client.source && client.source->Take(client.body) == api::PartSource::Next::kMore) {
    }
    return client.body;
  }

  mvcc::testing::Harness source_{std::make_unique<mvcc::testing::MemoryPlace>()};
  mvcc::testing::Harness target_{std::make_unique<mvcc::testing::MemoryPlace>()};
  mvcc::testing::MemoryPlace place_;
  GivenClock clock_;
  io::Loop loop_{"test", clock_};
  HeldWork host_;
  NoCore core_;
  NoForwarder forwarder_;
  links::RequestServer server_{loop_, *this, nullptr};
  StateAccess state_{
      loop_, {.limits = {}, .host = &host_, .tuning = {}}, source_.store(), core_, forwarder_};
  StateSender sender_{loop_, state_, Tuning().state_part_bytes};
  MethodTable methods_;
  io::DelayedHandler delayed_{clock_, server_};
  io::DelayedHandler slow_{clock_, server_};
  io::DelayedHandler mute_{clock_, server_};  // never released
  io::MemoryNetwork network_;
  std::unique_ptr<io::Transport> near_;
  std::unique_ptr<io::Transport> far_;
  HoledTransport dialer_{near_};
  io::Turns turns_{loop_, *this};
  std::optional<StateFetcher> fetcher_;
  Time began_ = 0;
  int turn_count_ = 0;
  int first_parts_ = 0;  // that were requested
  int later_parts_ = 0;
  bool old_source_ = false;  // it does not know StateQuestion::skip
  std::size_t most_skipped_ = 0;
};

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

TEST_F(StateFetcherTest, AnOldSourceIsAskedForOnePartAtATime) {
  old_source_ = true;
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
  while (later_parts_ == 0) Step();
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
                   {.storage = {}, .place = {}, .bytes_per_s = 1});
  for (int ms = 0; ms < 4500; ++ms) {
    catch_up.Step(clock_.now);
    catch_up.Want(clock_.now, UrlsOf({"closed", "closed"}), Index(1), {});
    ASSERT_TRUE(catch_up.needed()) << "the node must not become ready between attempts";
    Step();
  }
  EXPECT_EQ(dialer_.dials, 10);
}

TEST_F(StateFetcherTest, AnOldFetcherGetsNoNewFlags) {
  Fill(2);
  StatePart part;
  ASSERT_TRUE(DecodeStatePart(Ask({}), part));
  EXPECT_FALSE(part.skips);
  EXPECT_FALSE(part.last);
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

class CatchUpTest : public StateFetcherTest {
 protected:
  process::Storage Storage() {
    process::Storage storage;
    storage.open_engine = [this](const std::string&) -> StatusOr<std::unique_ptr<mvcc::KvEngine>> {
      on_disk_ = true;
      if (disk_full_) return MakeStatus(StatusCode::kResourceExhausted, "no space");
      return place_.Open();
    };
    storage.remove_engine = [this](const std::string&) {
      on_disk_ = false;
      return OkStatus();
    };
    return storage;
  }
  void Fetch() {
    Fill(1);
    catch_up_.Want(clock_.now, UrlsOf({"far"}), Index(1), {});
    while (catch_up_.fetcher().busy()) {
      Step();
      catch_up_.Step(clock_.now);
    }
    Step();
  }

  bool on_disk_ = false;
  bool disk_full_ = false;
  CatchUp catch_up_{turns_, host_, dialer_, target_.store(), {Storage(), {}, 128U << 20}};
};

TEST_F(CatchUpTest, ASnapshotThatIsNoLongerNeededLeavesTheDisk) {
  Fetch();
  ASSERT_NE(catch_up_.fetched(), nullptr);
  EXPECT_TRUE(on_disk_);
  catch_up_.Drop();
  Step();
  EXPECT_FALSE(on_disk_);
}

TEST_F(CatchUpTest, AFailedTransferLeavesNothingOnTheDisk) {
  disk_full_ = true;
  Fetch();
  EXPECT_EQ(catch_up_.fetcher().counts().disks_full, 1);
  EXPECT_FALSE(on_disk_);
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
