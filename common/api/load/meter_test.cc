#include "common/api/load/meter.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "common/api/load/deleted.h"
#include "common/api/load/subject.h"
#include "common/api/testing/driven_loop.h"
#include "common/base/coding.h"

namespace coppice::api {
namespace {

std::string FieldOf(std::uint32_t number, std::string_view value) {
  std::string out;
  PutBytesField(out, number, value);
  return out;
}

TEST(Deleted, SumsTheBranchThatRanAlsoInACutResponse) {
  const auto op = [](std::uint32_t list, const std::string& body) {
    return FieldOf(list, FieldOf(3, body));
  };
  const std::string request = op(2, "then") + op(3, "small") + op(3, "large");
  const std::string response = op(3, "\x10\x05" + FieldOf(3, "previous")) + op(3, "\x10\x07");
  const Deleted whole = DeletedBy(Method::kTxn, request, response);
  EXPECT_EQ(whole.keys, 12U);
  EXPECT_EQ(whole.largest, "large");
  EXPECT_FALSE(whole.partial);
  const Deleted cut = DeletedBy(Method::kTxn, request, response.substr(0, 10));
  EXPECT_EQ(cut.keys, 5U);
  EXPECT_TRUE(cut.partial);
}

TEST(Subject, AValueIsNeverARangeEnd) {
  const std::string put = FieldOf(1, "k") + FieldOf(2, "secret");
  EXPECT_EQ(SubjectOf(Method::kPut, put).key, "k");
  EXPECT_EQ(SubjectOf(Method::kPut, put).range_end, "");
  const std::string txn =
      FieldOf(1, FieldOf(3, "compared") + FieldOf(7, "secret")) + FieldOf(2, FieldOf(2, put));
  EXPECT_EQ(SubjectOf(Method::kTxn, txn).key, "k");
  EXPECT_EQ(SubjectOf(Method::kTxn, txn).range_end, "");
  EXPECT_FALSE(SubjectOf(Method::kAuthenticate, put).key);
}

TEST(Subject, ATransactionIsAboutItsFirstRange) {
  const std::string put = FieldOf(2, FieldOf(1, "k"));
  const std::string list = FieldOf(1, FieldOf(1, "a") + FieldOf(2, "b"));
  const std::string txn = FieldOf(2, put) + FieldOf(3, FieldOf(4, FieldOf(2, list)));
  const Subject subject = SubjectOf(Method::kTxn, txn);
  EXPECT_EQ(subject.key, "a");
  EXPECT_EQ(subject.range_end, "b");
  EXPECT_EQ(subject.operations, 2U);
  EXPECT_FALSE(SubjectOf(Method::kTxn, "\x12\x7f").key);
}

// Returns `count` reads of `key` in a transaction's success (2) or failure (3) branch.
std::string ReadsInBranch(std::uint32_t branch, int count, std::string_view key = "k") {
  std::string ops;
  for (int i = 0; i < count; ++i) ops += FieldOf(branch, FieldOf(1, FieldOf(1, key)));
  return ops;
}

TEST(RequestsIn, AReadOnlyTransactionCountsTheRangesOfItsLargerBranch) {
  const auto nested = [](const std::string& txn) { return FieldOf(2, FieldOf(4, txn)); };
  const auto count = [](const std::string& txn) { return RequestsIn(Method::kTxn, txn); };
  EXPECT_EQ(count(FieldOf(1, FieldOf(3, "compared"))), 1U);
  EXPECT_EQ(count(ReadsInBranch(2, 5) + ReadsInBranch(3, 2)), 5U);
  EXPECT_EQ(count(ReadsInBranch(2, 2) + ReadsInBranch(3, 5)), 5U);
  EXPECT_EQ(count(ReadsInBranch(2, 2) + nested(ReadsInBranch(2, 1) + ReadsInBranch(3, 4)) +
                  ReadsInBranch(3, 5)),
            6U);
  std::string deep = ReadsInBranch(2, 7);
  for (int i = 0; i < 45; ++i) deep = nested(deep);
  EXPECT_EQ(count(deep), 7U);
  for (int i = 0; i < 1000; ++i) deep = nested(deep);
  EXPECT_EQ(count(deep), 1U);  // the parser refuses it
  EXPECT_EQ(count(ReadsInBranch(2, 5) + nested(FieldOf(3, FieldOf(3, FieldOf(1, "k"))))), 1U);
  EXPECT_EQ(count(ReadsInBranch(2, 5) + "\x12\x7f"), 1U);
  EXPECT_EQ(RequestsIn(Method::kPut, ReadsInBranch(2, 5)), 1U);
}

class MeterTest : public testing::Test {
 protected:
  // Like the edge's, it owns the request's bytes.
  struct Caller final : Replier {
    explicit Caller(MeterTest& of) : test(of) {}
    bool Postpone(std::uint64_t bytes) override { return bytes >= 1 << 20; }
    void Ok(std::span<const std::string_view> /*pieces*/, const Served& /*served*/) override {
      ++test.answers_;
    }
    void Fail(const Status& /*status*/) override { ++test.answers_; }
    void FailNotProposed(const Status& /*status*/) override { ++test.answers_; }
    void Parts(std::uint64_t /*total*/, std::unique_ptr<PartSource> source) override {
      test.parts_ = std::move(source);
    }
    MeterTest& test;
    const std::string bytes = FieldOf(1, "/registry/pods/default/web");
  };

  MeterTest() { driven_.Turn(); }
  std::unique_ptr<Replier> Begin() {
    auto caller = std::make_unique<Caller>(*this);
    Request request;
    request.method = Method::kRange;
    request.bytes = caller->bytes;
    return meter_->Track(request, std::move(caller));
  }
  // Of the last three seconds. The clock is always at a whole second.
  double Sum(load::Measure measure) {
    const load::Usage usage = meter_->Report();
    const auto& rows = usage.rankings[load::kPrefixes].rows;
    if (rows.empty()) return 0;
    EXPECT_EQ(rows.front(), (load::Row{"/registry/pods/", usage.total}));
    return usage.total[measure] * 3;
  }
  std::uint64_t slow() const { return metrics_.Total("coppice_slow_requests_total"); }

  DrivenLoop driven_;
  metrics::Registry metrics_;
  std::unique_ptr<Meter> meter_ =
      std::make_unique<Meter>(driven_.loop(), nullptr, load::Settings(), metrics_);
  std::unique_ptr<PartSource> parts_;
  int answers_ = 0;
};

TEST_F(MeterTest, CountsEachRequestOnceHoweverItEnds) {
  const std::string_view response = "12345";
  Begin()->Ok({&response, 1}, {});
  Begin()->Fail(MakeStatus(StatusCode::kUnavailable, "no"));
  Begin();
  EXPECT_TRUE(Begin()->Postpone(1 << 20));
  EXPECT_EQ(answers_, 2);
  EXPECT_DOUBLE_EQ(Sum(load::kRequests), 3);
  EXPECT_DOUBLE_EQ(Sum(load::kBytes), 3 * 28 + 5);
  EXPECT_EQ(slow(), 0U);
}

TEST_F(MeterTest, CountsEachRangeOfABatchUnderItsOwnPrefix) {
  const std::string batch =
      ReadsInBranch(2, 2, "/a/x") + ReadsInBranch(2, 1, "/b/x") + ReadsInBranch(2, 1, "/a/y");
  Request request;
  request.method = Method::kTxn;
  request.bytes = batch;
  const auto replier = meter_->Track(request, std::make_unique<Caller>(*this));
  replier->OnLimited(0);
  driven_.Turn(kSecond);
  replier->Ok({}, {});
  const load::Usage usage = meter_->Report();
  EXPECT_DOUBLE_EQ(usage.total[load::kRequests] * 3, 4);
  EXPECT_DOUBLE_EQ(usage.total[load::kLimited] * 3, 4);
  EXPECT_DOUBLE_EQ(usage.total[load::kSeconds] * 3, 1);
  EXPECT_DOUBLE_EQ(usage.rankings[load::kUsers].rows.at(0).cost[load::kRequests] * 3, 4);
  const auto& rows = usage.rankings[load::kPrefixes].rows;
  ASSERT_EQ(rows.size(), 2U);
  for (const load::Row& row : rows) {
    EXPECT_DOUBLE_EQ(row.cost[load::kRequests] * 3, row.name == "/a/" ? 3 : 1) << row.name;
  }
  EXPECT_EQ(slow(), 4U);
}

TEST_F(MeterTest, AResponseWithoutRoomIsNotCounted) {
  const std::string large(1 << 20, 'x');
  const std::string_view response = large;
  Begin()->Ok({&response, 1}, {});
  Begin()->Parts(large.size(), nullptr);
  EXPECT_EQ(answers_, 0);
  EXPECT_EQ(Sum(load::kRequests), 0);
}

TEST_F(MeterTest, ALongRequestShowsBeforeItEnds) {
  const auto replier = Begin();
  driven_.Turn(kSecond);
  driven_.Turn(kSecond);
  EXPECT_DOUBLE_EQ(Sum(load::kSeconds), 2);
  EXPECT_EQ(Sum(load::kRequests), 0);
  replier->Ok({}, {});
  EXPECT_DOUBLE_EQ(Sum(load::kSeconds), 2);
  EXPECT_EQ(slow(), 1U);
}

TEST_F(MeterTest, AWaitAtALimitIsNeitherTimeNorSlow) {
  const auto replier = Begin();
  replier->OnLimited(2 * kSecond);
  driven_.Turn(kSecond);
  driven_.Turn(kSecond);
  replier->Ok({}, {});
  EXPECT_EQ(Sum(load::kSeconds), 0);
  EXPECT_DOUBLE_EQ(Sum(load::kLimited), 1);
  EXPECT_EQ(slow(), 0U);
}

TEST_F(MeterTest, LongWorkIsSlow) {
  Served served;
  served.work = load::Settings().slow_work;
  Begin()->Ok({}, served);
  EXPECT_EQ(slow(), 1U);
}

TEST_F(MeterTest, AResponseInPartsIsCountedAfterItsRequestIsGone) {
  const auto next = [](std::string& out) { return out.append(100, 'x').size() < 200; };
  Begin()->Parts(200, std::make_unique<MadeParts>(next, Served()));
  std::string taken;
  EXPECT_EQ(parts_->Take(taken), PartSource::Next::kMore);
  driven_.Turn(kSecond);
  EXPECT_DOUBLE_EQ(Sum(load::kBytes), 100);
  EXPECT_EQ(parts_->Take(taken), PartSource::Next::kEnd);
  parts_ = nullptr;
  EXPECT_DOUBLE_EQ(Sum(load::kBytes), 228);
  EXPECT_DOUBLE_EQ(Sum(load::kRequests), 1);
}

TEST_F(MeterTest, LogsALongReadWhoseClientLeft) {
  const auto logged = [this](Micros work) {
    testing::internal::CaptureStderr();
    meter_->LogAbandoned({.method = "Range",
                          .key = "/a\n",
                          .range_end = "/b",
                          .origin = {0, 0xffff0a000007, 4000},
                          .took = 2 * kSecond,
                          .work = work,
                          .keys = 900,
                          .bytes_in = 9},
                         {.name = "etl"});
    return testing::internal::GetCapturedStderr();
  };
  EXPECT_EQ(logged(load::Settings().slow_work - 1), "");
  EXPECT_THAT(logged(1500 * kMillisecond),
              testing::EndsWith(
                  R"(slow request: Range of "/a\x0a" to "/b" by user "etl" from 10.0.0.7:4000 )"
                  "took 2.000s (waiting 500ms, reading 1.500s): 900 keys scanned, 9 bytes in, "
                  "0 bytes out, failed with \"the client left during the read\"\n"));

  // A line beyond the burst waits for the timer, which no request has started here.
  for (int i = 1; i < load::SlowLog::kBurst; ++i) EXPECT_NE(logged(kSecond), "");
  EXPECT_EQ(logged(kSecond), "");
  testing::internal::CaptureStderr();
  driven_.Turn(kSecond);
  EXPECT_THAT(testing::internal::GetCapturedStderr(), testing::HasSubstr("reading 1.000s"));
  EXPECT_EQ(slow(), 0U) << "the client's own node counts it";
}

TEST_F(MeterTest, RepliersOutliveTheMeter) {
  const auto first = Begin();
  const auto second = Begin();
  meter_ = nullptr;
  first->Ok({}, {});
  EXPECT_EQ(answers_, 1);
}

}  // namespace
}  // namespace coppice::api
