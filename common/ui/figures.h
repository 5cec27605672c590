#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "common/base/metrics.h"
#include "common/base/time.h"
#include "common/ui/event_log.h"
#include "report.pb.h"

// Limits and helpers for the Figures of proto/report.proto. Pure.
namespace coppice::ui {

constexpr int kProxiesMax = 256;  // in one sample

// These are values on the wire.
enum class ArchiveState : std::uint8_t { kNone, kCurrent, kBehind, kInGap };
struct ArchiveFigures {
  ArchiveState state = ArchiveState::kNone;
  Micros age = 0;  // of the last moment that can be restored
};

// False if `bytes` are malformed or over a limit.
bool DecodeSample(std::string_view bytes, Sample& out);
// A malformed request asks only for the node's own figures.
FiguresRequest DecodeFiguresRequest(std::string_view bytes);

void AddEvent(const ClusterEvent& event, Figures& out);
void SetKeptStores(std::span<const std::string> paths, Figures& out);
// `kinds` are the histograms of an api::RequestLatency.
void AddLatency(std::span<const metrics::Histogram> kinds, Figures& out);
// Returns the figures with the fields that only a report has.
Figures ForReport(Figures figures);

inline Micros StalenessOf(const State& state) {
  return static_cast<Micros>(state.staleness() - 1);
}

}  // namespace coppice::ui
