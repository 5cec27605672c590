#include "loadgen/generator/probe.h"

#include <fmt/format.h>

#include <deque>
#include <memory>
#include <string>

#include "loadgen/generator/key_space.h"
#include "loadgen/generator/kube_run.h"
#include "loadgen/generator/range_call.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kProbeTimeout = 5 * kSecond;

std::string FirstKey(const Options& options) {
  if (options.scenario == Scenario::kKube) return KubeKey(0);
  return std::string(KeySpace(options.prefix, 1, Distribution::kUniform, 0).Name(0));
}

TargetKind KindOf(const ServedAs& served) {
  if (!served.by_coppice) return TargetKind::kEtcd;
  return served.mode == ReadMode::kLinearizable ? TargetKind::kCoppice : TargetKind::kWeakDefault;
}

void ProbeAll(Options& options) {
  etcdserverpb::RangeRequest request;
  request.set_key(FirstKey(options));
  request.set_count_only(true);
  const auto loop = std::make_unique<io::Loop>("loadgen");
  std::deque<RangeCall> calls;
  std::vector<bool> ended(options.targets.size());
  std::size_t left = ended.size();
  for (std::size_t i = 0; i < ended.size(); ++i) {
    options.targets[i].probe_error = fmt::format("no reply within {} s", kProbeTimeout / kSecond);
    calls.emplace_back(*loop, [&, i](const Status& status) {
      if (ended[i]) return;
      ended[i] = true;
      options.targets[i].probe_error = MessageOf(status);
      if (status.ok()) options.targets[i].kind = KindOf(calls[i].served());
      if (--left == 0) loop->Stop();
    });
    // This metadata asks for trailers, and leaves the listener's default in force.
    calls.back().Start(options, options.targets[i], {rpc::Header(kMinRevisionKey, "0")}, 0,
                       request);
  }
  loop->RunAt(loop->Refresh() + kProbeTimeout, [&loop] { loop->Stop(); });
  loop->Run();
}

}  // namespace

Status ProbeTargets(Options& options) {
  ProbeAll(options);
  for (const Endpoint& target : options.targets) {
    if (target.kind != TargetKind::kEtcd || !MeasuresReads(options) || !NeedsCoppice(options)) {
      continue;
    }
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("{} is etcd, or ignores Coppice's metadata as etcd does: {}",
                                  target.Name(), kEtcdLacks));
  }
  return OkStatus();
}

}  // namespace coppice::loadgen
