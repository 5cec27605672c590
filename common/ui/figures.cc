#include "common/ui/figures.h"

#include <algorithm>
#include <array>

#include "common/base/coding.h"
#include "common/ui/load_window.h"
#include "common/ui/namespace_lists.h"

namespace coppice::ui {
namespace {

constexpr std::size_t kKeptPathsMax = 4;
constexpr std::size_t kFiguresBytesMax = 256U << 10;

// `Latencies` is Figures or Figures::Latency.
template <typename Latencies>
auto BucketsOf(Latencies& each) {
  return std::array{each.mutable_linearizable(), each.mutable_bounded(),
                    each.mutable_serializable(), each.mutable_write(), each.mutable_leased()};
}

bool ParseWithin(std::size_t bytes_max, std::string_view bytes, google::protobuf::Message& out) {
  return bytes.size() <= bytes_max &&
         out.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

bool DecodeFigures(std::string_view bytes, Figures& out) {
  if (!ParseWithin(kFiguresBytesMax, bytes, out)) return false;
  out.clear_loops();
  out.clear_latency();
  return static_cast<std::size_t>(out.events_size()) <= kEventsMax;
}

}  // namespace

// A parsed message can be a hundred times larger than its bytes, so each part is checked before the
// next is parsed.
bool DecodeSample(std::string_view bytes, Sample& out) {
  out.Clear();
  std::size_t list_bytes = 0;
  return ForEachField(
      bytes, [](std::uint32_t, std::uint64_t) { return true; },
      [&](std::uint32_t number, std::string_view part) {
        if (number == Sample::kOwnFieldNumber) return DecodeFigures(part, *out.mutable_own());
        if (number == Sample::kProxiesFieldNumber) {
          return out.proxies_size() < kProxiesMax && DecodeFigures(part, *out.add_proxies());
        }
        if (number != Sample::kNamespacesFieldNumber) return true;
        list_bytes += part.size();
        return out.namespaces_size() <= kProxiesMax && list_bytes <= NamespaceLists::kBytesMax &&
               ParseWithin(list_bytes, part, *out.add_namespaces());
      });
}

FiguresRequest DecodeFiguresRequest(std::string_view bytes) {
  FiguresRequest request;
  if (!ParseWithin(kFiguresBytesMax, bytes, request)) request.Clear();
  return request;
}

void AddEvent(const ClusterEvent& event, Figures& out) {
  Event& added = *out.add_events();
  added.set_kind(static_cast<std::uint32_t>(event.kind));
  added.set_at_us(event.at);
  added.set_number(event.number);
  added.set_id(event.node.value());
  added.set_name(event.name);
  added.set_role(static_cast<Role>(event.role));
}

void SetKeptStores(std::span<const std::string> paths, Figures& out) {
  out.set_kept_stores(paths.size());
  for (const std::string& path : paths.first(std::min(paths.size(), kKeptPathsMax))) {
    out.add_kept_paths(path);
  }
}

void AddLatency(std::span<const metrics::Histogram> kinds, Figures& out) {
  const auto sums = BucketsOf(out);
  for (std::size_t kind = 0; kind < sums.size(); ++kind) {
    for (int i = 0; i < metrics::Histogram::kBuckets; ++i) {
      if (i == sums[kind]->size()) sums[kind]->Add(0);
      (*sums[kind])[i] += kinds[kind].bucket(i);
    }
  }
}

Figures ForReport(Figures figures) {
  for (int i = 0; i + 1 < figures.loop_times_size(); i += 2) {
    Figures::Loop& loop = *figures.add_loops();
    loop.set_awake_us(figures.loop_times(i));
    loop.set_runnable_us(figures.loop_times(i + 1));
  }
  const auto sent = BucketsOf(figures);
  const auto shown = BucketsOf(*figures.mutable_latency());
  for (std::size_t kind = 0; kind < shown.size(); ++kind) {
    auto& buckets = *shown[kind];
    buckets.Swap(sent[kind]);
    while (!buckets.empty() && *buckets.rbegin() == 0) buckets.RemoveLast();
  }
  if (figures.has_load()) {
    figures.mutable_load()->set_write_stage(std::string(BusiestWriteStage(figures.load()).name));
  }
  return figures;
}

}  // namespace coppice::ui
