#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/io/transport/transport.h"
#include "common/node/ports.h"
#include "common/node/requests/forwarder.h"

namespace coppice::node {

// A core that does nothing, for tests of what is asked of it.
struct NoCore final : CorePort {
  void ReadsWait(int /*loop*/, int /*slot*/, Micros its_paused, Micros its_slack) override {
    ++rounds;
    paused = its_paused;
    slack = its_slack;
  }
  void ReadLeaseWanted() override { ++leases_wanted; }
  void Propose(int /*loop*/, std::vector<WriteIntent> intents) override {
    for (WriteIntent& intent : intents) proposed.push_back(std::move(intent));
  }
  void Withdraw(int /*loop*/, std::vector<std::uint64_t> tokens) override {
    withdrawn.insert(withdrawn.end(), tokens.begin(), tokens.end());
  }
  void Submit(int /*loop*/, std::vector<CoreRequest> batch) override {
    for (CoreRequest& request : batch) requests.push_back(std::move(request));
  }
  void WantEvents(int /*loop*/, bool wants) override { wanted = wants; }
  bool wanted = false;
  Micros paused = 0;  // of the last round
  Micros slack = 0;   // likewise
  int rounds = 0;
  int leases_wanted = 0;
  std::vector<CoreRequest> requests;
  std::vector<WriteIntent> proposed;
  std::vector<std::uint64_t> withdrawn;
};

struct NoForwarder final : Forwarder {
  void ToLeader(const api::Request& /*request*/,
                std::unique_ptr<api::Replier> /*replier*/) override {
    ++forwarded;
  }
  void FactsChanged(const FactsPtr& /*facts*/) override {}
  int forwarded = 0;
};

// Keeps what is sent over it. Once the test has closed it nobody may touch it.
struct NotingConnection final : io::Connection {
  explicit NotingConnection(std::uint64_t its_number = 1) : number(its_number) {}
  const io::Hello& peer() const override { return hello; }
  std::string& BeginFrame(const io::Frame& frame, std::size_t /*payload_size*/) override {
    EXPECT_FALSE(closed);
    return frames.emplace_back(frame.type, std::string()).second;
  }
  std::size_t unsent_bytes() const override {
    EXPECT_FALSE(closed);
    return 0;
  }
  void Close(const Status& /*reason*/) override {}
  std::uint64_t id() const override { return number; }
  std::size_t Count(io::FrameType type) const {
    return static_cast<std::size_t>(std::count_if(
        frames.begin(), frames.end(), [type](const auto& frame) { return frame.first == type; }));
  }
  const std::uint64_t number;
  bool closed = false;
  io::Hello hello;
  std::vector<std::pair<io::FrameType, std::string>> frames;
};

}  // namespace coppice::node
