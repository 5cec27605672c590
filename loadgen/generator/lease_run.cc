#include "loadgen/generator/lease_run.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "common/base/coding.h"
#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/rpc/client.h"
#include "loadgen/generator/control.h"
#include "loadgen/generator/cpu.h"
#include "loadgen/generator/login.h"

namespace coppice::loadgen {
namespace {

using rpc::ClientConnection;

constexpr std::int64_t kTtlSeconds = 3600;  // none ends while something is measured
constexpr Micros kTick = kMillisecond;

// The ID and TTL of a reply, which both kinds have as fields 2 and 3. False: it has none.
bool ScanLease(std::string_view message, std::uint64_t& id) {
  std::uint64_t ttl = 0;
  const bool valid = ForEachNumber(message, [&](std::uint32_t field, std::uint64_t value) {
    if (field == 2 || field == 3) (field == 2 ? id : ttl) = value;
    return true;
  });
  return valid && id != 0 && ttl != 0;
}

// The leases are granted first; then each place has one renewal in flight, on a stream of its own.
class LeaseRun final : public ClientConnection::Observer {
 public:
  explicit LeaseRun(const Options& options)
      : options_(options),
        loop_("loadgen"),
        meter_(options.cpu_of),
        first_id_(Rng(static_cast<std::uint64_t>(clock_.UnixMicros())).Next() >> 16 << 8),
        granting_(true),
        places_(static_cast<std::size_t>(options.connections) *
                static_cast<std::size_t>(options.streams)) {}

  StatusOr<RunResult> Execute() {
    for (int i = 0; i < options_.connections; ++i) {
      auto& connection = connections_.emplace_back(std::make_unique<ClientConnection>(loop_));
      const auto token = TokenMetadata(options_, static_cast<std::size_t>(i));
      grant_ = connection->Prepare("/etcdserverpb.Lease/LeaseGrant", token);
      renew_ = connection->Prepare("/etcdserverpb.Lease/LeaseKeepAlive", token);
      const Endpoint& target =
          options_.targets[static_cast<std::size_t>(i) % options_.targets.size()];
      connection->Connect(
          target.host, target.port, [this](const Status& status) { OnConnection(status); },
          options_.filter);
    }
    loop_.Run();
    connections_.clear();
    COPPICE_RETURN_IF_ERROR(failure_);
    return std::move(result_);
  }

  void OnMessage(std::uint64_t tag, std::string_view message) override {
    std::uint64_t id = 0;
    if (!ScanLease(message, id)) return Fail(MakeStatus(StatusCode::kDataLoss, "a lease is gone"));
    if (!granting_) Ended(tag);
  }
  void OnFinish(std::uint64_t tag, const Status& status) override {
    if (over_) return;
    if (!status.ok() || !granting_) return Fail(status);
    Ended(tag);
  }

 private:
  struct Place {
    Time intended = 0;
    ClientConnection::CallHandle stream = -1;
  };

  bool renews() const { return options_.scenario == Scenario::kKeepAlive; }
  ClientConnection& ConnectionOf(std::size_t place) {
    return *connections_[place % connections_.size()];
  }

  void Fail(const Status& status) {
    if (over_) return;
    if (InterruptSignal() != 0) return End();  // the signal may have reached the server too
    over_ = true;
    failure_ = status.ok() ? MakeStatus(StatusCode::kUnavailable, "the stream has ended") : status;
    loop_.Stop();
  }

  void OnConnection(const Status& status) {
    if (!status.ok()) return Fail(status);
    if (++connected_ < connections_.size()) return;
    if (!renews()) return Begin();
    for (std::size_t place = 0; place < places_.size(); ++place) Next(place);
  }

  // The load itself.
  void Begin() {
    OnInterrupt(loop_, options_, [this] { End(); });
    granting_ = !renews();
    began_ = loop_.Refresh();
    for (std::size_t place = 0; place < places_.size(); ++place) {
      if (renews()) places_[place].stream = ConnectionOf(place).Stream(renew_, place, *this);
      idle_.push_back(place);
    }
    if (options_.rate > 0) {
      Tick();
    } else {
      for (const std::size_t place : std::exchange(idle_, {})) Send(place, loop_.now());
    }
    loop_.RunAt(began_ + options_.warmup, [this] {
      measured_since_ = loop_.Refresh();
      meter_.Begin();
      loop_.RunAt(measured_since_ + options_.duration, [this] { End(); });
    });
  }

  void Tick() {
    const Time now = loop_.Refresh();
    const auto when = [this] {
      return began_ + static_cast<Time>(static_cast<double>(sent_) * 1e6 / options_.rate);
    };
    while (!idle_.empty() && when() <= now) {
      const std::size_t place = idle_.back();
      idle_.pop_back();
      Send(place, when());
    }
    loop_.RunAt(now + kTick, [this] {
      if (!over_) Tick();
    });
  }

  void End() {
    if (!std::exchange(over_, true) && measured_since_ > 0) {
      result_.seconds = static_cast<double>(loop_.Refresh() - measured_since_) / 1e6;
      result_.cpu = meter_.End();
    }
    loop_.Stop();
  }

  // While the leases of a run of renewals are granted: the next one, or the renewals.
  void Next(std::size_t place) {
    if (granted_ < options_.keys) return Grant(place, ++granted_);
    if (++resting_ == places_.size()) Begin();
  }

  void Grant(std::size_t place, std::uint64_t number) {
    request_.clear();
    PutIntField(request_, 1, kTtlSeconds);
    PutIntField(request_, 2, first_id_ + number);
    ConnectionOf(place).Unary(grant_, request_, place, *this);
  }

  void Send(std::size_t place, Time intended) {
    places_[place].intended = intended;
    ++sent_;
    if (!renews()) return Grant(place, sent_);
    request_.clear();
    PutIntField(request_, 1, first_id_ + 1 + sent_ % options_.keys);
    ConnectionOf(place).Send(places_[place].stream, request_);
  }

  void Ended(std::size_t place) {
    if (over_) return;
    if (granting_ && renews()) return Next(place);
    const Time now = clock_.Now();
    if (measured_since_ > 0) {
      Series& series = result_.series[renews() ? kRenewalSeries : kGrantSeries];
      ++series.ok;
      series.latency.Add(now - places_[place].intended);
    }
    if (options_.rate > 0) {
      idle_.push_back(place);
    } else {
      Send(place, now);
    }
  }

  const Options& options_;
  io::SystemClock clock_;
  io::Loop loop_;
  CpuMeter meter_;
  const std::uint64_t first_id_;
  bool granting_;
  std::vector<Place> places_;
  std::vector<std::size_t> idle_;
  std::vector<std::unique_ptr<ClientConnection>> connections_;
  ClientConnection::Template grant_ = 0;
  ClientConnection::Template renew_ = 0;
  std::string request_;
  std::size_t connected_ = 0;
  std::uint64_t granted_ = 0;
  std::size_t resting_ = 0;
  std::uint64_t sent_ = 0;
  Time began_ = 0;
  Time measured_since_ = 0;
  bool over_ = false;
  Status failure_;
  RunResult result_;
};

}  // namespace

StatusOr<RunResult> ExecuteLeases(const Options& options) {
  return std::make_unique<LeaseRun>(options)->Execute();
}

}  // namespace coppice::loadgen
