#pragma once

#include <gtest/gtest.h>

#include <list>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "test/sim/client.h"
#include "test/sim/machine.h"

// For tests: a simulated cluster of a given shape in which nothing fails, and what its processes
// send each other.
namespace coppice::sim {

struct Shape {
  int voters = 5;
  // The upstream of each learner: another one before it, or -1: the voters.
  std::vector<int> learner_parents;
  int proxies = 0;
  // By name, and "client" for the cluster's client. Hosts that are not listed are in region 0.
  std::map<std::string, int> regions{};
  Micros round_trip = 0;  // between any two regions
  bool zones = false;     // each node is given its region as --zone
  bool stops = false;     // the test stops processes
  node::Tuning tuning{};
};

class QuietCluster {
 public:
  explicit QuietCluster(const Shape& shape) : shape_(shape) {
    SetLogSink([](LogLevel, std::string_view) {}, LogLevel::kError);
    fabric_.traffic = &traffic_;
    plan_.voters = shape.voters;
    plan_.tuning = shape.tuning;
    Machine::Names names;
    for (int i = 1; i <= shape.voters; ++i) names.voters.push_back("v" + std::to_string(i));
    for (const std::string& name : names.voters) Add(NodeRole::kVoter, name, names);
    for (std::size_t i = 0; i < shape.learner_parents.size(); ++i) {
      const int parent = shape.learner_parents[i];
      names.upstream = parent < 0 ? std::string() : "l" + std::to_string(parent + 1);
      Add(NodeRole::kLearner, "l" + std::to_string(i + 1), names);
    }
    names.upstream.clear();
    for (int i = 1; i <= shape.proxies; ++i) Add(NodeRole::kProxy, "p" + std::to_string(i), names);
    std::vector<SimClient::Address> addresses;
    for (const auto& machine : machines_) addresses.push_back({machine->host(), kClientPort});
    client_ = std::make_unique<SimClient>(fabric_, SimClient::Options{.host = network_.AddHost()},
                                          endpoints_, addresses);
    Place();
  }
  ~QuietCluster() {
    puts_.clear();
    client_.reset();
  }

  // Starts all of them at once, and gives them time to find their places.
  void Start() {
    for (const auto& machine : machines_) machine->Start();
    Run(20 * kSecond);
    ASSERT_NE(leader(), nullptr);
    for (const auto& machine : machines_) {
      node::StoreTier* const tier = machine->tier_of_store();
      ASSERT_TRUE(tier == nullptr || tier->facts().condition.ready()) << machine->name();
    }
  }
  void Run(Micros time) {
    const Time until = scheduler_.now() + time;
    while (scheduler_.RunNext(until)) {
    }
  }
  // Puts a value each `interval` for `time`, at the process `name`.
  void Write(const std::string& name, Micros interval, Micros time) {
    const int endpoint = EndpointOf(name);
    CallOptions options;
    options.path = "/etcdserverpb.KV/Put";
    for (const Time until = scheduler_.now() + time; scheduler_.now() < until; Run(interval)) {
      puts_.remove_if([](const Unary& put) { return put.ended; });
      std::string request;
      PutBytesField(request, 1, "key" + std::to_string(written_++ % 1000));
      PutBytesField(request, 2, std::string(256, 'x'));
      puts_.emplace_back(acknowledged_).Send(*client_, endpoint, options, std::move(request));
    }
  }
  int acknowledged() const { return acknowledged_; }
  // Opens a call at the process `name`. It must be destroyed before the cluster.
  std::unique_ptr<Call> Open(const std::string& name, const CallOptions& options,
                             CallEvents& events) {
    return client_->Open(EndpointOf(name), options, events);
  }

  // Sends unary requests to the process `name`, all at once, and runs until they have succeeded.
  // Returns how long that took.
  Micros Ask(const std::string& name, const CallOptions& options,
             const std::vector<std::string>& requests) {
    const Time began = now();
    int ended = 0;
    std::list<Unary> calls;
    for (const std::string& request : requests) {
      calls.emplace_back(ended).Send(*client_, EndpointOf(name), options, request);
    }
    while (ended < std::ssize(requests) && scheduler_.RunNext(began + 60 * kSecond)) {
    }
    EXPECT_EQ(ended, std::ssize(requests));
    served_by_ = calls.back().served_by;
    return now() - began;
  }
  // The node that answered the last request of Ask, by its trailer; null if that had none.
  Machine* served_by() {
    for (const auto& machine : machines_) {
      node::StoreTier* const tier = machine->tier_of_store();
      if (tier != nullptr && tier->facts().node == served_by_) return machine.get();
    }
    return nullptr;
  }
  Time now() const { return scheduler_.now(); }

  Machine* leader() {
    for (const auto& machine : machines_) {
      voter::Voter* const voter = machine->voter();
      if (voter != nullptr && voter->driver().status().role == raft::Role::kLeader) {
        return machine.get();
      }
    }
    return nullptr;
  }
  Machine& machine(const std::string& name) {
    for (const auto& machine : machines_) {
      if (machine->name() == name) return *machine;
    }
    COPPICE_CHECK(false, "a machine of the cluster");
    std::abort();
  }
  Network& network() { return network_; }
  Traffic& traffic() { return traffic_; }

 private:
  struct Unary final : CallEvents {
    explicit Unary(int& the_acknowledged) : acknowledged(the_acknowledged) {}
    void Send(ClientWorld& client, int endpoint, const CallOptions& options, std::string request) {
      call = client.Open(endpoint, options, *this);
      call->Send(std::move(request));
      call->HalfClose();
    }
    void OnMessage(std::string_view /*message*/) override {}
    void OnEnd(const CallEnd& end) override {
      EXPECT_TRUE(end.status.ok()) << end.status.ToString();
      for (const auto& [name, value] : end.trailers) {
        if (name == "coppice-served-by") served_by = NodeId(std::stoull(value, nullptr, 16));
      }
      ended = true;
      ++acknowledged;
    }
    int& acknowledged;
    std::unique_ptr<Call> call;
    bool ended = false;
    NodeId served_by;
  };

  void Place() {
    std::map<HostId, int> regions;
    for (const auto& [name, region] : shape_.regions) {
      regions[name == "client" ? network_.hosts() - 1 : fabric_.names.at(name)] = region;
    }
    network_.SetDelays(plan_.jitter, [&](HostId a, HostId b) {
      return plan_.latency + (regions[a] == regions[b] ? 0 : shape_.round_trip / 2);
    });
  }
  int EndpointOf(const std::string& name) const {
    int endpoint = 0;
    while (endpoints_[static_cast<std::size_t>(endpoint)].name != name) ++endpoint;
    return endpoint;
  }
  void Add(NodeRole role, const std::string& name, Machine::Names names) {
    const int region = shape_.regions.contains(name) ? shape_.regions.at(name) : 0;
    if (shape_.zones) names.zone = Regions::ZoneName(region);
    const HostId host = network_.AddHost();
    fabric_.names[name] = host;
    Machine::Hooks hooks;
    hooks.after_turn = [](Machine&) {};
    hooks.ending = [](Machine&) {};
    hooks.ended = [this](Machine& machine) {
      EXPECT_TRUE(shape_.stops) << machine.name() << " has ended";
    };
    hooks.refused = [](Machine& machine, const Status& status) {
      ADD_FAILURE() << machine.name() << ": " << status.ToString();
    };
    machines_.push_back(std::make_unique<Machine>(fabric_, plan_, role, name, host, names, hooks));
    endpoints_.push_back({name, role});
  }

  const Shape shape_;
  Plan plan_;
  Scheduler scheduler_;
  Trace trace_;
  Coverage coverage_;
  Network network_{scheduler_, trace_, coverage_, 1};
  Traffic traffic_;
  Fabric fabric_{scheduler_, network_, trace_, coverage_, 1, {}};
  std::vector<std::unique_ptr<Machine>> machines_;
  std::vector<Endpoint> endpoints_;
  std::unique_ptr<SimClient> client_;
  std::list<Unary> puts_;
  NodeId served_by_;
  int written_ = 0;
  int acknowledged_ = 0;
};

}  // namespace coppice::sim
