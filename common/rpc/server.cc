#include "common/rpc/server.h"

#include <algorithm>
#include <atomic>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/rpc/connection.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {
namespace {

constexpr Micros kTickMin = 10 * kMillisecond;
constexpr Micros kTickMax = 10 * kSecond;
// How long a client has to answer the PING that precedes the final GOAWAY.
constexpr Micros kDrainRound = 200 * kMillisecond;
constexpr std::size_t kGone = SIZE_MAX;
constexpr int kCallsEndedAtOnce = 128;  // about 200 us

}  // namespace

class Server::Impl final : public ServerConnection::Owner {
 public:
  Impl(io::Loop& loop, const ServerOptions& options, std::vector<MethodSpec> methods,
       HttpHandler http)
      : core_(loop, options, std::move(methods), std::move(http)) {}

  ~Impl() override {
    core_.loop.Cancel(tick_);
    core_.loop.Cancel(load_timer_);
    core_.loop.Cancel(drain_round_);
    core_.loop.Cancel(drain_grace_);
    *alive_ = false;
    connections_.clear();
  }

  void Expect() { count_.fetch_add(1, std::memory_order_relaxed); }

  void AdoptExpected(io::Stream stream, int listener, const io::Origin& origin) {
    if (draining_) {
      count_.fetch_sub(1, std::memory_order_relaxed);
      return;
    }
    auto connection =
        std::make_unique<ServerConnection>(core_, *this, std::move(stream), listener, origin);
    connection->index = connections_.size();
    connections_.push_back(std::move(connection));
    connections_.back()->Start();
    if (!ticking_) ScheduleTick();
    if (measures_load_ && load_timer_ == 0) ScheduleLoadSample();
  }

  ServerCore& core() { return core_; }
  std::size_t connections() const { return count_.load(std::memory_order_relaxed); }

  void MeasureLoad() { measures_load_ = true; }
  LoopLoad load() const { return {connections(), busy_percent_.load(std::memory_order_relaxed)}; }

  void Shed() {
    int active = 0;
    for (const auto& connection : connections_) {
      if (!connection->ActiveSince(core_.loop.now() - kSecond)) continue;
      if (++active % 2 == 0) connection->AskToReconnect();
    }
    if (active < 2) return;
    COPPICE_LOG(kInfo, "loop {} is saturated: asked {} of its {} active clients to reconnect",
                core_.loop.name(), active / 2, active);
  }

  void CloseIdle(std::size_t count) {
    std::vector<ServerConnection*> idle;
    for (const auto& connection : connections_) {
      if (connection->idle_since() != kNever) idle.push_back(connection.get());
    }
    const auto longest = [](const ServerConnection* a, const ServerConnection* b) {
      return a->idle_since() < b->idle_since();
    };
    if (count < idle.size()) {
      std::nth_element(idle.begin(), idle.begin() + static_cast<std::ptrdiff_t>(count), idle.end(),
                       longest);
      idle.resize(count);
    }
    for (ServerConnection* connection : idle) connection->End();
  }

  void Drain(Micros grace, std::function<void()> done) {
    draining_ = true;
    drained_ = std::move(done);
    DrainAll();
    drain_round_ = core_.loop.RunAt(core_.loop.now() + kDrainRound, [this] { DrainAll(); });
    drain_grace_ = core_.loop.RunAt(core_.loop.now() + grace, [this] {
      while (!connections_.empty()) OnGone(*connections_.back());
    });
    ReportDrained();
  }

 private:
  void OnGone(ServerConnection& connection) override {
    const std::size_t index = std::exchange(connection.index, kGone);
    if (index == kGone) return;
    // The connection may be in the middle of its own call: it dies in the next turn.
    dying_.push_back(std::move(connections_[index]));
    if (index + 1 < connections_.size()) {
      connections_[index] = std::move(connections_.back());
      connections_[index]->index = index;
    }
    connections_.pop_back();
    count_.fetch_sub(1, std::memory_order_relaxed);
    if (dying_.size() == 1) {
      core_.loop.Post([this, alive = alive_] {
        if (*alive) BuryDead();
      });
    }
  }

  // One that had thousands of calls ends over several turns.
  void BuryDead() {
    int calls_left = kCallsEndedAtOnce;
    while (!dying_.empty() && dying_.back()->EndCalls(calls_left)) dying_.pop_back();
    if (dying_.empty()) return ReportDrained();
    core_.loop.RunAt(core_.loop.now(), [this, alive = alive_] {
      if (*alive) BuryDead();
    });
  }

  void ReportDrained() {
    if (!draining_ || !connections_.empty() || !dying_.empty() || !drained_) return;
    core_.loop.Cancel(drain_grace_);
    core_.loop.Post(std::exchange(drained_, nullptr));
  }

  void DrainAll() {
    for (const auto& connection : connections_) connection->Drain();
  }

  void ScheduleLoadSample() {
    io::Loop& loop = core_.loop;
    load_timer_ = loop.RunAt(loop.now() + kSecond, [this, &loop, from = loop.now(),
                                                    idle = loop.idle_time()] {
      load_timer_ = 0;
      const auto idle_percent =
          static_cast<int>(100 * (loop.idle_time() - idle) / (loop.now() - from));
      busy_percent_.store(connections_.empty() ? 0 : 100 - idle_percent, std::memory_order_relaxed);
      if (!connections_.empty()) ScheduleLoadSample();
    });
  }

  void ScheduleTick() {
    ticking_ = true;
    const ConnectionOptions& options = core_.options.connection;
    Micros shortest = core_.options.patience;
    if (options.pings_clients()) {
      shortest = std::min({shortest, options.keepalive_interval, options.keepalive_timeout});
    }
    const Micros every = std::clamp(shortest / 2, kTickMin, kTickMax);
    tick_ = core_.loop.RunAt(core_.loop.now() + every, [this] {
      ticking_ = false;
      const Time now = core_.loop.now();
      // From the back: one that goes is replaced by one that was looked at.
      for (std::size_t i = connections_.size(); i-- > 0;) connections_[i]->Tick(now);
      core_.EndHangingCalls(now);
      if (!connections_.empty()) ScheduleTick();
    });
  }

  ServerCore core_;
  std::atomic<std::size_t> count_{0};
  std::vector<std::unique_ptr<ServerConnection>> connections_;
  std::vector<std::unique_ptr<ServerConnection>> dying_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  bool ticking_ = false;
  io::Loop::TimerId tick_ = 0;
  std::atomic<bool> measures_load_{false};
  std::atomic<int> busy_percent_{0};
  io::Loop::TimerId load_timer_ = 0;
  bool draining_ = false;
  std::function<void()> drained_;
  io::Loop::TimerId drain_round_ = 0;
  io::Loop::TimerId drain_grace_ = 0;
};

Server::Server(io::Loop& loop, const ServerOptions& options, std::vector<MethodSpec> methods,
               HttpHandler http)
    : impl_(std::make_unique<Impl>(loop, options, std::move(methods), std::move(http))) {}

Server::~Server() = default;

void Server::Adopt(io::Stream stream, int listener) {
  impl_->Expect();
  const io::Origin origin = stream.origin();
  impl_->AdoptExpected(std::move(stream), listener, origin);
}

void Server::Expect() {
  impl_->Expect();
}

void Server::AdoptExpected(io::Stream stream, int listener, const io::Origin& origin) {
  impl_->AdoptExpected(std::move(stream), listener, origin);
}

void Server::MeasureLoad() {
  impl_->MeasureLoad();
}

LoopLoad Server::load() const {
  return impl_->load();
}

bool Server::urgent() const {
  return impl_->core().options.urgent;
}

void Server::Shed() {
  impl_->Shed();
}

Call* Server::Find(CallId id) {
  return impl_->core().Find(id);
}

std::size_t Server::connections() const {
  return impl_->connections();
}

std::size_t Server::calls() const {
  return impl_->core().calls();
}

void Server::CloseIdle(std::size_t count) {
  impl_->CloseIdle(count);
}

void Server::Drain(Micros grace, std::function<void()> done) {
  impl_->Drain(grace, std::move(done));
}

}  // namespace coppice::rpc
