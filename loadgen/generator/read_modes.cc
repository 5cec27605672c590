#include "loadgen/generator/read_modes.h"

#include <fmt/format.h>

namespace coppice::loadgen {

bool SendsMetadata(const Options& options, const Endpoint& target) {
  return target.kind == TargetKind::kWeakDefault ||
         (!options.etcd && target.kind != TargetKind::kEtcd);
}

// A default can be limited to prefixes, so the probe's key says little about a user's own keys.
bool MustNameLinearizable(const Options& options, const Endpoint& target) {
  return SendsMetadata(options, target) &&
         (target.kind != TargetKind::kCoppice || options.existing_keys);
}

std::vector<rpc::Header> MetadataNaming(const Options& options, ReadMode mode) {
  std::vector<rpc::Header> metadata;
  metadata.emplace_back("coppice-consistency", NameOf(mode));
  if (mode == ReadMode::kBounded) {
    metadata.emplace_back("coppice-max-staleness", fmt::format("{}us", options.max_staleness));
  }
  return metadata;
}

void ServedAs::OnTrailer(std::string_view name, std::string_view value) {
  if (name == "coppice-served-by") by_coppice = true;
  if (name != "coppice-served-consistency") return;
  for (const ReadMode each : kReadModes) {
    if (value == NameOf(each)) mode = each;
  }
}

Verdict Judge(ReadMode asked, const ServedAs& served) {
  if (!served.mode) {
    return !served.by_coppice && !EtcdHas(asked) ? Verdict::kWrong : Verdict::kUnconfirmed;
  }
  if (*served.mode == asked || *served.mode == WithoutLease(asked)) return Verdict::kAsAsked;
  return StrictnessOf(*served.mode) > StrictnessOf(asked) ? Verdict::kStricter : Verdict::kWrong;
}

std::string WrongConsistency(ReadMode asked, const ServedAs& served) {
  if (served.mode) {
    return fmt::format("a {} read was served as {}", NameOf(asked), NameOf(*served.mode));
  }
  return fmt::format("a {} read reached a server that ignores Coppice's metadata", NameOf(asked));
}

}  // namespace coppice::loadgen
