#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/io/testing/delayed_handler.h"
#include "common/io/testing/memory_disk.h"
#include "common/io/testing/memory_transport.h"
#include "common/links/request_server.h"
#include "common/mvcc/testing/harness.h"
#include "common/node/services/state_sender.h"
#include "common/node/snapshot/catch_up.h"
#include "common/node/testing/memory_files.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"

namespace coppice::node {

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
    network_.Listen(*far_, "far", 1, [this](const io::Hello& hello) {
      return hello.connection_class == io::ConnectionClass::kTail ? tail_ : &delayed_;
    });
    network_.Listen(*far_, "mute", 1, [this](const io::Hello&) { return &mute_; });
    network_.Listen(*far_, "slow", 1, [this](const io::Hello&) { return &slow_; });
    storage_.open_engine = [this](const auto& path) -> StatusOr<std::unique_ptr<mvcc::KvEngine>> {
      rows_ = std::make_shared<mvcc::MemoryDisk>();
      COPPICE_RETURN_IF_ERROR(ImportMemoryFiles(disk_, path, *rows_));
      return std::make_unique<mvcc::MemoryEngine>(rows_);
    };
    storage_.remove_engine = [this](const std::string& path) {
      rows_ = nullptr;
      RemoveMemoryFiles(disk_, path);
      return OkStatus();
    };
    fetcher_.emplace(turns_, host_, dialer_, target_.store(), storage_);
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
    most_skipped_ = std::max(most_skipped_, question.skip);
    if (rows_source_) question.files.format = "another";
    if (!refusal_.ok()) return replier->Fail(std::exchange(refusal_, {}));
    const std::string bytes = EncodeStateQuestion(question);
    api::Request passed = request;
    passed.bytes = bytes;
    methods_.Handle(state_, passed, std::move(replier));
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
    fetcher_->Begin({UrlsOf(hosts), "/d/store-1", Index(1), bytes_per_s});
  }
  void Begin(std::uint64_t bytes_per_s = 128U << 20) { BeginWith({"far"}, bytes_per_s); }
  Micros elapsed() const { return clock_.now - began_; }
  void Wait(Micros time) {
    for (const Time end = clock_.now + time; clock_.now < end;) Step(50 * kMillisecond);
  }
  void Step(Micros time = kMillisecond) {
    clock_.now += time;
    loop_.DriveWake();
    loop_.DriveTurn([this] {
      if (!far_stalls_) delayed_.Release();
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
    EXPECT_TRUE(RowsOf(mvcc::MemoryEngine(rows_)) == RowsOf(*source_.store().engine()));
    return static_cast<double>(fetched->bytes) / static_cast<double>(clock_.now - began_);
  }
  static std::vector<std::pair<std::string, std::size_t>> RowsOf(const mvcc::KvEngine& engine) {
    std::vector<std::pair<std::string, std::size_t>> rows;
    const auto note = [&rows](std::string_view key, std::string_view value) {
      rows.emplace_back(key, std::hash<std::string_view>()(value));
      return true;
    };
    EXPECT_TRUE(engine.TakeSnapshot()->Scan(mvcc::KvEngine::Family::kRev, "", "", note).ok());
    return rows;
  }
  std::string Ask(const StateQuestion& question, std::uint64_t fetcher = 0) {
    Client client;
    const std::string bytes = EncodeStateQuestion(question);
    api::Request request;
    request.method = api::Method::kState;
    request.bytes = bytes;
    request.origin.low = fetcher;
    methods_.Handle(state_, request, std::make_unique<TestReplier>(client));
    while (client.answers == 0) Step();
    while (client.source && client.source->Take(client.body) == api::PartSource::Next::kMore) {
    }
    return client.body;
  }

  mvcc::testing::Harness source_{std::make_unique<mvcc::testing::MemoryPlace>()};
  mvcc::testing::Harness target_{std::make_unique<mvcc::testing::MemoryPlace>()};
  io::MemoryDisk disk_;
  std::shared_ptr<mvcc::MemoryDisk> rows_;  // of the fetched snapshot
  process::Storage storage_{&disk_, {}, {}};
  GivenClock clock_;
  io::Loop loop_{"test", clock_};
  HeldWork host_;
  NoCore core_;
  NoForwarder forwarder_;
  links::RequestServer server_{loop_, *this, nullptr};
  StateAccess state_{
      loop_, {.limits = {}, .host = &host_, .tuning = {}}, source_.store(), core_, forwarder_};
  StateSender sender_{loop_, &host_, state_, Tuning().state_part_bytes};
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
  bool rows_source_ = false;  // its files have another format
  bool far_stalls_ = false;
  Status refusal_;                         // of the next request
  io::ConnectionHandler* tail_ = nullptr;  // of "far"
  std::size_t most_skipped_ = 0;
};

}  // namespace coppice::node
