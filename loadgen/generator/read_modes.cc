#include "loadgen/generator/read_modes.h"

#include <fmt/format.h>

namespace coppice::loadgen {
namespace {

// A higher rank promises all that a lower one does.
int RankOf(ReadMode mode) {
  switch (mode) {
    case ReadMode::kSerializable:
      return 0;
    case ReadMode::kBounded:
      return 1;
    case ReadMode::kLeased:
      return 2;
    case ReadMode::kLinearizable:
      break;
  }
  return 3;
}

}  // namespace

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
  metadata.emplace_back("coppice-consistency", ModeName(mode));
  if (mode == ReadMode::kBounded) {
    metadata.emplace_back("coppice-max-staleness", fmt::format("{}us", options.max_staleness));
  }
  return metadata;
}

void ServedAs::OnTrailer(std::string_view name, std::string_view value) {
  if (name == "coppice-served-by") by_coppice = true;
  if (name != "coppice-served-consistency") return;
  for (const ReadMode each : kReadModes) {
    if (value == ModeName(each)) mode = each;
  }
}

Verdict Judge(ReadMode asked, const ServedAs& served) {
  if (!served.mode) {
    return !served.by_coppice && !EtcdHas(asked) ? Verdict::kWrong : Verdict::kUnconfirmed;
  }
  if (*served.mode == asked || *served.mode == WithoutLease(asked)) return Verdict::kAsAsked;
  return RankOf(*served.mode) > RankOf(asked) ? Verdict::kStricter : Verdict::kWrong;
}

std::string WrongConsistency(ReadMode asked, const ServedAs& served) {
  if (served.mode) {
    return fmt::format("a {} read was served as {}", ModeName(asked), ModeName(*served.mode));
  }
  return fmt::format("a {} read reached a server that ignores Coppice's metadata", ModeName(asked));
}

}  // namespace coppice::loadgen
