#include "voter/config/feature_gates.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <optional>
#include <string_view>

#include "common/process/flags/flag_values.h"

namespace coppice::voter {
namespace {

struct Gate {
  std::string_view name;
  std::string_view old_flag;
  std::optional<bool> fixed;  // The value that matches Coppice's behavior; empty if both do.
  std::string_view why;
};
constexpr Gate kGates[] = {
    {"AllAlpha", "", false, "it only turns on InitialCorruptCheck"},
    {"AllBeta", "", true, "no beta feature can be turned off"},
    {"InitialCorruptCheck", "--experimental-initial-corrupt-check", std::nullopt, ""},
    {"CompactHashCheck", "--experimental-compact-hash-check-enabled", false,
     "use --corrupt-check-time to compare the voters' hashes"},
    {"FastLeaseKeepAlive", "", true, "lease renewal is not configurable"},
    {"LeaseCheckpoint", "--experimental-enable-lease-checkpoint", true,
     "lease checkpoints are always on"},
    {"LeaseCheckpointPersist", "--experimental-enable-lease-checkpoint-persist", true,
     "lease checkpoints are always persisted"},
    {"PriorityRequest", "", false, "lease revocations are queued like other requests"},
    {"SetMemberLocalAddr", "", false, "the kernel chooses the source address"},
    {"StopGRPCServiceOnDefrag", "--experimental-stop-grpc-service-on-defrag", false,
     "defragmentation does not block requests"},
    {"TxnModeWriteWithSharedBuffer", "--experimental-txn-mode-write-with-shared-buffer", true,
     "the store is RocksDB, not bbolt"},
};

void WarnIfUnsupported(const Gate& gate, bool value, std::string_view spelled,
                       std::vector<std::string>& warnings) {
  if (gate.fixed.value_or(value) == value) return;
  warnings.push_back(fmt::format("{}={} is not supported: {}", spelled, value, gate.why));
}

}  // namespace

void FeatureGates::Add(process::CommandLine& line) {
  line.Parsed("--feature-gates", "NAME=BOOL,...",
              "InitialCorruptCheck=true: compare hashes with the other voters before serving",
              [this, &line](const std::string& list) { return ParseList(list, line.warnings()); });
  line.Show("--feature-gates", [this](const std::string&) {
    return fmt::format("InitialCorruptCheck={}", initial_corrupt_check());
  });
  for (const Gate& gate : kGates) {
    if (gate.old_flag.empty()) continue;
    line.Fallback(gate.old_flag, process::BoolParser([this, &line, &gate](bool value) {
                    given_[std::string(gate.name)] = value;
                    WarnIfUnsupported(gate, value, gate.old_flag, line.warnings());
                  }));
  }
}

bool FeatureGates::initial_corrupt_check() const {
  auto found = given_.find("InitialCorruptCheck");
  if (found == given_.end()) found = given_.find("AllAlpha");
  return found != given_.end() && found->second;
}

std::string FeatureGates::ParseList(const std::string& list, std::vector<std::string>& warnings) {
  for (const std::string& item : process::SplitListValue(list)) {
    const std::size_t equals = item.find('=');
    const std::optional<bool> value = process::ParseBoolValue(item.substr(equals + 1));
    if (equals == std::string::npos || !value) {
      return process::InvalidValue(item, "NAME=true or NAME=false");
    }
    const std::string name(process::TrimValue(std::string_view(item).substr(0, equals)));
    const Gate* const gate = std::find_if(std::begin(kGates), std::end(kGates),
                                          [&name](const Gate& each) { return each.name == name; });
    if (gate == std::end(kGates)) return process::InvalidValue(name, "an etcd feature gate");
    given_[name] = *value;
    WarnIfUnsupported(*gate, *value, "--feature-gates: " + name, warnings);
  }
  return {};
}

}  // namespace coppice::voter
