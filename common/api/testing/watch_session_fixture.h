#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <ostream>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/testing/fake_watch_source.h"
#include "common/api/watch/watch_session.h"
#include "common/base/coding.h"

// For tests of watch sessions: one session, over a source and to a client that the test plays.
namespace coppice::api {

struct Response {
  Revision header = 0;
  std::int64_t id = 0;
  bool created = false;
  bool canceled = false;
  Revision compact = 0;
  std::string reason{};
  bool fragment = false;
  int events = 0;
  bool operator==(const Response&) const = default;
  friend std::ostream& operator<<(std::ostream& out, const Response& r) {
    return out << "{header " << r.header << " id " << r.id << (r.created ? " created" : "")
               << (r.canceled ? " canceled" : "") << " compact " << r.compact << " '" << r.reason
               << "'" << (r.fragment ? " fragment" : "") << " events " << r.events << "}";
  }
};

inline Response Decode(std::string_view message) {
  Response out;
  const auto visit = [&out](std::uint32_t field, std::uint64_t value, std::string_view bytes) {
    if (field == 1) {
      out.header = static_cast<Revision>(VarintFieldOf(bytes, 3));
      EXPECT_EQ(VarintFieldOf(bytes, 1), 7U);
      EXPECT_EQ(VarintFieldOf(bytes, 2), 8U);
      EXPECT_EQ(VarintFieldOf(bytes, 4), 9U);
    }
    if (field == 2) out.id = static_cast<std::int64_t>(value);
    if (field == 3) out.created = value != 0;
    if (field == 4) out.canceled = value != 0;
    if (field == 5) out.compact = static_cast<Revision>(value);
    if (field == 6) out.reason = bytes;
    if (field == 7) out.fragment = value != 0;
    if (field == 11) ++out.events;
    return true;
  };
  EXPECT_TRUE(VisitFields(message, visit));
  return out;
}

struct FakeOut final : WatchOut {
  void Write(std::span<const std::string_view> pieces) override {
    EXPECT_EQ(parts_left, 0U) << "another message has not ended";
    std::string message;
    for (const std::string_view piece : pieces) message.append(piece);
    sizes.push_back(message.size());
    responses.push_back(Decode(message));
  }
  void BeginParts(std::size_t total) override {
    parts_left = total;
    parts.clear();
  }
  void AppendPart(std::string_view part) override {
    parts.append(part);
    parts_left -= part.size();
    if (fills) unsent += part.size();
    if (parts_left != 0) return;
    const std::string_view whole = parts;
    Write({&whole, 1});
  }
  std::size_t unsent_bytes() const override { return unsent; }
  void WantPoll() override { want_poll = true; }
  void WantDrained() override { want_drained = true; }
  std::vector<Response> Take() { return std::exchange(responses, {}); }

  std::vector<Response> responses;
  std::vector<std::size_t> sizes;
  std::size_t unsent = 0;
  std::size_t parts_left = 0;
  std::string parts;
  bool want_poll = false;
  bool want_drained = false;
  bool fills = true;
};

class WatchSessionTest : public testing::Test {
 protected:
  WatchSessionTest() { header_.SetTerm(9); }

  void Start(const WatchSessionOptions& options = {}) {
    session_ = std::make_unique<WatchSession>(options, source_, header_, out_, 0);
  }
  // Sends, and admits at once.
  void Send(const std::string& message) {
    session_->OnMessage(now_, message);
    for (const auto& admission : session_->TakeAdmissions()) {
      session_->OnAdmitted(now_, admission.ticket, OkStatus(), 0);
    }
  }
  void Create(const CreateFields& fields) { Send(CreateMessage(fields)); }

  FakeSource source_;
  WatchHeader header_{7, 8};
  FakeOut out_;
  std::unique_ptr<WatchSession> session_;
  Time now_ = 0;
};

}  // namespace coppice::api
