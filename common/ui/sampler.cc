#include "common/ui/sampler.h"

#include <algorithm>
#include <ctime>
#include <string>

#include "common/base/version.h"
#include "common/io/cpus.h"

namespace coppice::ui {
namespace {

constexpr int kJobsMax = 64;
constexpr std::size_t kCertificatesMax = 8;
constexpr std::size_t kUnsentBytesMax = 4U << 20;

void SendFrame(io::Connection& connection, io::FrameType type, const std::string& payload) {
  if (connection.unsent_bytes() <= kUnsentBytesMax) connection.Send(type, payload);
}

void AddGaugeFigures(const metrics::Registry& metrics, Figures& own) {
  const auto whole = [&metrics](std::string_view gauge, double scale = 1) {
    return static_cast<std::uint64_t>(std::max(metrics.Gauge(gauge), 0.0) * scale);
  };
  own.set_resident_bytes(whole("process_resident_memory_bytes"));
  own.set_memory_limit_bytes(whole("coppice_memory_limit_bytes"));
  own.set_memory_needed_bytes(whole("coppice_memory_needed_bytes"));
  own.set_quota_used_bytes(whole("coppice_quota_used_bytes"));
  own.set_quota_bytes(whole("etcd_server_quota_backend_bytes"));
  own.set_handshakes_waiting(whole("coppice_handshakes_waiting"));
  own.set_logins_waiting(whole("coppice_logins_waiting"));
  own.set_stamps_ahead_us(whole("coppice_stamps_ahead_seconds", kSecond));
  own.set_attach_mode(whole("coppice_attach_mode"));
  own.set_attach_connected(whole("coppice_attach_connected"));
  own.set_attach_lag_us(whole("coppice_attach_lag_seconds", kSecond));
  own.set_attach_lag_revisions(whole("coppice_attach_lag_revisions"));
  own.set_attach_etcd_alarms(whole("coppice_attach_etcd_alarms"));
  own.set_attach_etcd_size_bytes(whole("coppice_attach_etcd_size_bytes"));
  own.set_attach_etcd_quota_bytes(whole("coppice_attach_etcd_quota_bytes"));
}

// The reason of the first check that fails, or nothing.
std::string WhyUnready(const rpc::HttpHandler& http) {
  constexpr std::string_view kFailed = " failed: ";
  const std::string checks = http("/readyz", "").body;
  const std::size_t found = checks.find(kFailed);
  if (found == std::string::npos) return "";
  const std::size_t begin = found + kFailed.size();
  return checks.substr(begin, checks.find('\n', begin) - begin);
}

// The CPUs can run out while every loop has idle time. Affinity can change at any moment.
void CountCpu(LoadCounters& counters) {
  static_assert(CLOCKS_PER_SEC == kSecond);
  counters.cpu_us = static_cast<std::uint64_t>(std::clock());
  const double allowed = io::AllowedCpus();
  counters.cores = counters.cores > 0 ? std::min(counters.cores, allowed) : allowed;
}

}  // namespace

struct Sampler::Job {
  io::Loop& home;
  Done done;
  Draft draft;
};

Sampler::Sampler(NodeId self, std::int64_t started_us, const metrics::Registry& metrics,
                 const std::set<std::string>& namespaces)
    : self_(self),
      started_us_(started_us),
      metrics_(metrics),
      namespaces_digest_(namespaces_.AddOwn(namespaces)) {}

void Sampler::AddLoop(io::Loop& loop, Read read, Count count) {
  stages_.emplace_back(loop, std::move(read), std::move(count));
}

void Sampler::Start(rpc::HttpHandler http) {
  http_ = std::move(http);
  CountFrom(0, {});
}

void Sampler::CountFrom(std::size_t index, LoadCounters counters) {
  Stage& stage = stages_[index % stages_.size()];
  stage.loop.Post([this, alive = alive_, &stage, index, counters = std::move(counters)]() mutable {
    if (!*alive) return;
    if (index < stages_.size()) {
      stage.count(FiguresOf(stage), counters);
      counters.cpu_wait_us.push_back(
          static_cast<std::uint64_t>(stage.runnable ? stage.runnable->waited() : 0));
      return CountFrom(index + 1, std::move(counters));
    }
    counters.at = stage.loop.now();
    if (stage.runnable) CountCpu(counters);  // a driven loop has no process of its own
    stage.loop.RunAt(stage.loop.now() + LoadWindow::kInterval, [this] { CountFrom(0, {}); });
    const std::lock_guard lock(window_mutex_);
    window_.Add(std::move(counters));
  });
}

NodeLoad Sampler::Load(std::size_t seconds) const {
  const std::lock_guard lock(window_mutex_);
  return window_.Average(seconds);
}

void Sampler::Take(io::Loop& home, FiguresRequest request, Done done) {
  if (++jobs_ > kJobsMax) {
    --jobs_;
    return;
  }
  auto job = std::make_unique<Job>(Job{home, std::move(done), {std::move(request)}});
  Figures& own = *job->draft.sample.mutable_own();
  own.set_id(self_.value());
  own.set_version(std::string(BuildVersion()));
  own.set_started_us(static_cast<std::uint64_t>(started_us_));
  own.set_clock_us(static_cast<std::uint64_t>(home.now()));
  own.set_errors(metrics_.Total("coppice_request_errors_total"));
  own.set_merged_reads(metrics_.Total("coppice_proxy_coalesced_total"));
  own.set_queued_reads(metrics_.Total("coppice_proxy_held_total"));
  own.set_namespaces_digest(namespaces_digest_);
  namespaces_.Offer(namespaces_digest_, job->draft.request, job->draft.sample);
  AddGaugeFigures(metrics_, own);
  Visit(0, std::move(job));
}

void Sampler::Visit(std::size_t index, std::unique_ptr<Job> job) {
  io::Loop& loop = index < stages_.size() ? stages_[index].loop : job->home;
  loop.Post([this, alive = alive_, index, job = std::move(job)]() mutable {
    if (!*alive) return;
    Figures& own = *job->draft.sample.mutable_own();
    if (index == stages_.size()) {
      --jobs_;
      own.set_usage(load::EncodeUsage(job->draft.usage));
      return job->done(std::move(job->draft.sample));
    }
    Stage& stage = stages_[index];
    const LoopFigures times = FiguresOf(stage);
    own.add_loop_times(times.awake_us);
    own.add_loop_times(times.runnable_us);
    if (index == 0 && http_) {
      *own.mutable_load() = Load();
      own.set_unready(WhyUnready(http_));
    }
    if (stage.read) stage.read(job->draft);
    Visit(index + 1, std::move(job));
  });
}

LoopFigures Sampler::FiguresOf(Stage& stage) {
  // A driven loop has no thread.
  if (stage.loop.watch()->thread() != 0) {
    if (!stage.runnable) stage.runnable.emplace();
    stage.runnable_total += stage.runnable->Take();
  }
  return {static_cast<std::uint64_t>(stage.loop.now() - stage.loop.idle_time()),
          static_cast<std::uint64_t>(stage.runnable_total)};
}

std::uint64_t CountOf(const metrics::Histogram& histogram) {
  std::uint64_t count = 0;
  for (int i = 0; i < metrics::Histogram::kBuckets; ++i) count += histogram.bucket(i);
  return count;
}

std::uint64_t CountReads(const api::RequestLatency& latency) {
  std::uint64_t calls = 0;
  for (const metrics::Histogram& kind : latency.histograms()) calls += CountOf(kind);
  return calls - CountOf(latency.histograms()[api::RequestLatency::kWrites]);
}

void AddCertificates(const tls::Monitor& monitor, Figures& own) {
  std::vector<std::string> invalid;
  std::vector<std::string> due;
  monitor.Describe(invalid, due);
  invalid.resize(std::min(invalid.size(), kCertificatesMax));
  due.resize(std::min(due.size(), kCertificatesMax));
  own.mutable_invalid_certificates()->Add(invalid.begin(), invalid.end());
  own.mutable_due_certificates()->Add(due.begin(), due.end());
}

void SendSample(io::Connection& connection, const Sample& sample) {
  SendFrame(connection, io::kFiguresFrame, sample.SerializeAsString());
}

void RequestFigures(io::Connection& connection, const FiguresRequest& request) {
  SendFrame(connection, io::kFiguresRequestFrame, request.SerializeAsString());
}

}  // namespace coppice::ui
