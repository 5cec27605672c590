#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

// The heaviest clients, users and key prefixes of a loop, a process or a cluster, and their
// encoding in a node's figures (docs/internals/formats.md). Pure.
namespace coppice::load {

// The positions in a Cost, and in its encoding.
enum Measure : std::uint8_t {
  kRequests,
  kBytes,    // of requests, responses and watch events
  kSeconds,  // from a request's arrival to its answer, less its wait at a limit
  kEvents,   // sent to watches
  kLimited,  // requests that a limit delayed or refused
};
constexpr std::size_t kMeasures = 5;
constexpr std::array<std::string_view, kMeasures> kMeasureNames = {"requests", "bytes", "seconds",
                                                                   "watch_events", "limited"};
using Cost = std::array<double, kMeasures>;

inline void AddTo(Cost& sum, const Cost& cost, double factor = 1) {
#pragma GCC unroll 8
  for (std::size_t i = 0; i < kMeasures; ++i) sum[i] += cost[i] * factor;
}

inline void RaiseTo(Cost& most, const Cost& cost) {
  for (std::size_t i = 0; i < kMeasures; ++i) most[i] = std::max(most[i], cost[i]);
}

// Returns the largest part that `cost` has of any measure of `total`.
double LargestShare(const Cost& cost, const Cost& total);

enum Dimension : std::uint8_t {
  kClients,      // "10.0.0.7"
  kConnections,  // "10.0.0.7:41202"
  kUsers,        // empty for an anonymous client
  kPrefixes,     // requests without a key are not listed
};
constexpr std::size_t kDimensions = 4;
constexpr std::array<std::string_view, kDimensions> kDimensionNames = {"clients", "connections",
                                                                       "users", "prefixes"};

constexpr std::size_t kRowsMax = 64;        // of a ranking
constexpr std::size_t kNameBytesMax = 128;  // longer names are cut

struct Row {
  std::string name;  // arbitrary bytes
  Cost cost{};
  bool operator==(const Row&) const = default;
};

struct Ranking {
  std::vector<Row> rows;  // by LargestShare, descending
  // The most that is missing from a row, or that a name without a row has, sampling aside.
  Cost error{};
  bool operator==(const Ranking&) const = default;

  // Sorts the rows, and keeps the first `count`.
  void Trim(std::size_t count, const Cost& total);
};

// All costs are per second.
struct Usage {
  Cost total{};
  std::array<Ranking, kDimensions> rankings{};
  bool operator==(const Usage&) const = default;

  void Add(const Usage& other, double factor = 1);
};

// Rounds the costs to thousandths, and kSeconds to millionths.
std::string EncodeUsage(const Usage& usage);
// False if `bytes` are malformed or over a limit. Unknown fields are skipped.
bool DecodeUsage(std::string_view bytes, Usage& out);

}  // namespace coppice::load
