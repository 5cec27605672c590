#include "common/load/accounting.h"

#include <cstring>
#include <string>
#include <utility>

namespace coppice::load {
namespace {

// Sketches hold an origin as its port and address, without the zero upper half of an IPv4 one.
// That is quick to make, and short enough for a string's own buffer.
class PackedOrigin {
 public:
  explicit PackedOrigin(const io::Origin& origin) : size_(origin.high == 0 ? 10 : 18) {
    std::memcpy(bytes_, &origin.port, 2);
    std::memcpy(bytes_ + 2, &origin.low, 8);
    std::memcpy(bytes_ + 10, &origin.high, 8);
  }
  std::string_view connection() const { return {bytes_, size_}; }
  std::string_view client() const { return connection().substr(2); }

  static std::string Unpack(std::string_view name, Dimension dimension) {
    char bytes[18] = {1};
    name.copy(bytes + (dimension == kClients ? 2 : 0), name.size());
    io::Origin origin;
    std::memcpy(&origin.port, bytes, 2);
    std::memcpy(&origin.low, bytes + 2, 8);
    std::memcpy(&origin.high, bytes + 10, 8);
    if (origin.high == 0 && origin.low == 0) return "unix";
    std::string text = origin.ToString();
    if (dimension == kConnections) return text;
    text.resize(text.rfind(':'));
    return text.starts_with('[') ? text.substr(1, text.size() - 2) : text;
  }

 private:
  char bytes_[18];
  const std::size_t size_;
};

// Fibonacci hashing (Knuth, TAOCP 6.4). A collision costs only time.
std::size_t SlotOf(const io::Origin& origin, int bits) {
  return ((origin.high ^ (origin.low << 16) ^ origin.port) * 0x9e3779b97f4a7c15ULL) >> (64 - bits);
}

}  // namespace

void Accounting::Attribute(const Cause& cause, const Cost& cost, double weight) {
  const std::string_view user = cause.user.substr(0, kNameBytesMax);
  Caller& caller = callers_[SlotOf(cause.origin, kCallerBits)];
  if (caller.origin.port != cause.origin.port || caller.origin.low != cause.origin.low ||
      caller.origin.high != cause.origin.high || caller.user != user) {
    Flush(caller);
    caller.origin = cause.origin;
    caller.user = user;
  }
  Cost weighted = cost;
#pragma GCC unroll 8
  for (double& amount : weighted) amount *= weight;
  AddTo(caller.cost, weighted);
  if (cause.prefix) sketches_[kPrefixes].Add(*cause.prefix, weighted, total_);
  if (++samples_ % 16 == 0) UpdateChances();
}

void Accounting::Flush(Caller& caller) {
  if (caller.cost == Cost{}) return;
  const PackedOrigin origin(caller.origin);
  sketches_[kClients].Add(origin.client(), caller.cost, total_);
  sketches_[kConnections].Add(origin.connection(), caller.cost, total_);
  sketches_[kUsers].Add(caller.user, caller.cost, total_);
  caller.cost = {};
}

// The current slice counts too, so that a burst after a pause is not all picked.
void Accounting::UpdateChances() {
  constexpr double kAlmostNothing = 1e-9;
  for (std::size_t i = 0; i < kMeasures; ++i) {
    const double slice = total_[i] - earlier_slices_[i];
    chance_per_cost_[i] = kSamplesPerSlice / std::max({last_slice_[i], slice, kAlmostNothing});
  }
}

void Accounting::Advance(Time now) {
  Cost slice = total_;
  AddTo(slice, earlier_slices_, -1);
  last_slice_ = now < slice_end_ + kSlice ? slice : Cost{};
  earlier_slices_ = total_;
  slice_end_ = (now / kSlice + 1) * kSlice;
  UpdateChances();
  const std::int64_t second = now / kSecond;
  if (second == second_) return;
  const Usage last = Current();
  for (std::int64_t ended = std::max(second_, second - kWholeSeconds); ended < second; ++ended) {
    past_[static_cast<std::size_t>(ended % kWholeSeconds)] = ended == second_ ? last : Usage();
  }
  second_ = second;
  total_ = earlier_slices_ = {};
  for (Sketch& sketch : sketches_) sketch.Clear();
}

Usage Accounting::Current() {
  for (Caller& caller : callers_) Flush(caller);
  Usage usage{.total = total_};
  for (std::size_t i = 0; i < kDimensions; ++i) usage.rankings[i] = sketches_[i].Rank(usage.total);
  return usage;
}

Usage Accounting::Report(Time now) {
  if (now >= slice_end_) Advance(now);
  const double per_second = kSecond / static_cast<double>(kWholeSeconds * kSecond + now % kSecond);
  Usage usage;
  for (const Usage& second : past_) usage.Add(second, per_second);
  usage.Add(Current(), per_second);
  for (const Dimension dimension : {kClients, kConnections}) {
    for (Row& row : usage.rankings[dimension].rows) {
      row.name = PackedOrigin::Unpack(row.name, dimension);
    }
  }
  return usage;
}

}  // namespace coppice::load
