#include "common/ui/figures.h"

#include <utility>

#include "common/base/coding.h"

namespace coppice::ui {
namespace {

constexpr std::size_t kVersionBytesMax = 64;
constexpr std::uint32_t kIdField = 1;
constexpr std::uint32_t kVersionField = 2;
constexpr std::uint32_t kStateField = 3;
constexpr std::uint32_t kParentField = 4;
constexpr std::uint32_t kLoopsField = 5;
constexpr std::uint32_t kUsageField = 6;
constexpr std::uint32_t kEventField = 7;
constexpr std::uint32_t kFirstLatencyField = 8;  // one for each of kRequestKinds
constexpr std::uint32_t kLoadField = 14;
constexpr std::uint32_t kUnreadyField = 15;
constexpr std::size_t kUnreadyBytesMax = 512;
constexpr std::uint32_t kKeptPathField = 43;
constexpr std::size_t kKeptPathBytesMax = 4096;
constexpr std::uint32_t kInvalidCertificateField = 64;
constexpr std::uint32_t kDueCertificateField = 65;
constexpr std::uint32_t kNamespacesField = 66;
constexpr std::size_t kCertificateTextsMax = 8;
constexpr std::size_t kCertificateTextBytesMax = 1024;

// Their field numbers count from 1.
constexpr std::array kLoadMembers = {
    &NodeLoad::mean,  &NodeLoad::busiest,      &NodeLoad::core,     &NodeLoad::apply,
    &NodeLoad::sync,  &NodeLoad::entries,      &NodeLoad::sync_us,  &NodeLoad::syncs,
    &NodeLoad::reads, &NodeLoad::queued_reads, &NodeLoad::loops,    &NodeLoad::engine,
    &NodeLoad::send,  &NodeLoad::cpu,          &NodeLoad::cpu_wait, &NodeLoad::serving};

std::string EncodeLoad(const NodeLoad& load) {
  std::string out;
  std::uint32_t number = 0;
  for (const auto member : kLoadMembers) PutIntField(out, ++number, load.*member);
  return out;
}

bool DecodeLoad(std::string_view bytes, NodeLoad& out) {
  return ForEachNumber(bytes, [&out](std::uint32_t number, std::uint64_t value) {
    if (number >= 1 && number <= kLoadMembers.size()) out.*kLoadMembers[number - 1] = value;
    return true;
  });
}

std::string EncodeClusterEvent(const ClusterEvent& event) {
  std::string out;
  PutIntField(out, 1, static_cast<std::uint64_t>(event.kind));
  PutIntField(out, 2, static_cast<std::uint64_t>(event.at));
  PutIntField(out, 3, event.number);
  PutIntField(out, 4, event.node.value());
  PutBytesField(out, 5, event.name);
  PutIntField(out, 6, static_cast<std::uint64_t>(event.role));
  return out;
}

bool DecodeClusterEvent(std::string_view bytes, ClusterEvent& out) {
  out.role = NodeRole{};
  return ForEachField(
      bytes,
      [&out](std::uint32_t number, std::uint64_t value) {
        if (number == 1) out.kind = static_cast<ClusterEvent::Kind>(value);
        if (number == 2) out.at = static_cast<Time>(value);
        if (number == 3) out.number = value;
        if (number == 4) out.node = NodeId(value);
        if (number == 6) out.role = static_cast<NodeRole>(value);
        return true;
      },
      [&out](std::uint32_t number, std::string_view value) {
        if (number == 5) out.name = value.substr(0, replica::kRegistrationNameMax);
        return true;
      });
}

std::string EncodeFigures(const Figures& figures) {
  std::string out;
  PutIntField(out, kIdField, figures.id.value());
  PutBytesField(out, kVersionField, std::string_view(figures.version).substr(0, kVersionBytesMax));
  if (!figures.state) return out;
  PutBytesField(out, kStateField, replica::EncodeNodeState(*figures.state));
  PutIntField(out, kParentField, figures.parent.value());
  std::string packed;
  for (const LoopFigures& loop : figures.loops) {
    PutVarint(packed, loop.awake_us);
    PutVarint(packed, loop.runnable_us);
  }
  PutBytesField(out, kLoopsField, packed);
  if (figures.usage) PutMessageField(out, kUsageField, load::EncodeUsage(*figures.usage));
  for (const ClusterEvent& event : figures.events) {
    PutBytesField(out, kEventField, EncodeClusterEvent(event));
  }
  std::uint32_t number = kFirstLatencyField;
  for (const Figures::Buckets& buckets : figures.latency) {
    packed.clear();
    for (const std::uint64_t count : buckets) PutVarint(packed, count);
    PutBytesField(out, number++, packed);
  }
  if (figures.load) PutMessageField(out, kLoadField, EncodeLoad(*figures.load));
  PutBytesField(out, kUnreadyField, figures.unready);
  for (const std::string& path : figures.kept_paths) PutBytesField(out, kKeptPathField, path);
  for (const std::string& text : figures.invalid_certificates) {
    PutBytesField(out, kInvalidCertificateField, text);
  }
  for (const std::string& text : figures.due_certificates) {
    PutBytesField(out, kDueCertificateField, text);
  }
  PutIntField(out, kNamespacesField, figures.namespaces_digest);
  for (const FigureField& field : kFigureFields) {
    PutIntField(out, field.number, figures.*field.member);
  }
  return out;
}

bool DecodeLoops(std::string_view packed, std::vector<LoopFigures>& out) {
  WireReader reader(packed);
  while (!reader.done()) {
    if (out.size() == kLoopsMax) return false;
    LoopFigures& loop = out.emplace_back();
    if (!reader.Varint(loop.awake_us) || !reader.Varint(loop.runnable_us)) return false;
  }
  return true;
}

bool DecodeBuckets(std::string_view packed, Figures::Buckets& out) {
  WireReader reader(packed);
  for (std::uint64_t& count : out) {
    if (!reader.Varint(count)) return false;
  }
  return reader.done();
}

void AddCertificateText(std::string_view text, std::vector<std::string>& out) {
  if (text.empty() || out.size() == kCertificateTextsMax) return;
  out.emplace_back(text.substr(0, kCertificateTextBytesMax));
}

bool DecodeFigures(std::string_view bytes, Figures& out) {
  const auto on_number = [&out](std::uint32_t number, std::uint64_t value) {
    if (number == kIdField) out.id = NodeId(value);
    if (number == kParentField) out.parent = NodeId(value);
    if (number == kNamespacesField) out.namespaces_digest = value;
    for (const FigureField& field : kFigureFields) {
      if (field.number == number) out.*field.member = value;
    }
    return true;
  };
  const auto on_bytes = [&out](std::uint32_t number, std::string_view value) {
    if (number == kVersionField) out.version = value.substr(0, kVersionBytesMax);
    if (number == kStateField) return replica::DecodeNodeState(value, out.state.emplace());
    if (number == kLoopsField) return DecodeLoops(value, out.loops);
    if (number == kUsageField) return load::DecodeUsage(value, out.usage.emplace());
    if (number == kLoadField) return DecodeLoad(value, out.load.emplace());
    if (number == kUnreadyField) out.unready = value.substr(0, kUnreadyBytesMax);
    if (number == kKeptPathField && !value.empty() && out.kept_paths.size() < kKeptPathsMax) {
      out.kept_paths.emplace_back(value.substr(0, kKeptPathBytesMax));
    }
    if (number == kInvalidCertificateField) AddCertificateText(value, out.invalid_certificates);
    if (number == kDueCertificateField) AddCertificateText(value, out.due_certificates);
    if (number == kEventField) {
      return out.events.size() < kEventsMax && DecodeClusterEvent(value, out.events.emplace_back());
    }
    if (number < kFirstLatencyField || number >= kFirstLatencyField + out.latency.size()) {
      return true;
    }
    return DecodeBuckets(value, out.latency[number - kFirstLatencyField]);
  };
  return ForEachField(bytes, on_number, on_bytes);
}

bool DecodeNamespaces(std::string_view bytes, NamespaceList& out) {
  out.digest = VarintFieldOf(bytes, 1);
  return ForEachField(
      bytes, [](std::uint32_t, std::uint64_t) { return true; },
      [&out](std::uint32_t number, std::string_view value) {
        if (number == 2 && !value.empty()) out.names.emplace_back(value);
        return true;
      });
}

}  // namespace

void Figures::SetKeptStores(std::vector<std::string> paths) {
  kept_stores = paths.size();
  if (paths.size() > kKeptPathsMax) paths.resize(kKeptPathsMax);
  kept_paths = std::move(paths);
}

void Figures::AddLatency(std::size_t kind, const metrics::Histogram& histogram) {
  for (int i = 0; i < metrics::Histogram::kBuckets; ++i) {
    latency[kind][static_cast<std::size_t>(i)] += histogram.bucket(i);
  }
}

std::string EncodeSample(const Sample& sample) {
  std::string out;
  PutBytesField(out, 1, EncodeFigures(sample.own));
  for (const Figures& proxy : sample.proxies) PutBytesField(out, 2, EncodeFigures(proxy));
  for (const NamespaceList& list : sample.namespaces) {
    std::string bytes;
    PutIntField(bytes, 1, list.digest);
    for (const std::string& name : list.names) PutBytesField(bytes, 2, name);
    PutMessageField(out, 3, bytes);
  }
  return out;
}

bool DecodeSample(std::string_view bytes, Sample& out) {
  out = {};
  return ForEachField(
      bytes, [](std::uint32_t, std::uint64_t) { return true; },
      [&out](std::uint32_t number, std::string_view value) {
        if (number == 1) return DecodeFigures(value, out.own);
        if (number == 3) {
          return out.namespaces.size() <= kProxiesMax &&
                 DecodeNamespaces(value, out.namespaces.emplace_back());
        }
        if (number != 2) return true;
        return out.proxies.size() < kProxiesMax && DecodeFigures(value, out.proxies.emplace_back());
      });
}

std::string EncodeFiguresRequest(const FiguresRequest& request) {
  std::string out;
  PutIntField(out, 1, request.with_proxies ? 1 : 0);
  PutIntField(out, 2, request.stopping ? 1 : 0);
  if (!request.known_namespaces) return out;
  PutIntField(out, 3, 1);
  for (const std::uint64_t digest : *request.known_namespaces) PutIntField(out, 4, digest);
  return out;
}

FiguresRequest DecodeFiguresRequest(std::string_view bytes) {
  FiguresRequest request;
  ForEachNumber(bytes, [&request](std::uint32_t number, std::uint64_t value) {
    if (number == 1) request.with_proxies = value != 0;
    if (number == 2) request.stopping = value != 0;
    if (number == 3) request.known_namespaces.emplace();
    if (number == 4 && request.known_namespaces) request.known_namespaces->insert(value);
    return true;
  });
  return request;
}

}  // namespace coppice::ui
