#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "loadgen/generator/cpu.h"
#include "loadgen/generator/fleet/outages.h"
#include "loadgen/generator/histogram.h"
#include "loadgen/generator/options.h"
#include "loadgen/generator/value_sizes.h"

namespace coppice::loadgen {

// One kind of request.
struct Series {
  Histogram latency;  // of those that ended well
  std::uint64_t ok = 0;
  std::uint64_t errors = 0;             // grpc-status was not OK
  std::uint64_t wrong = 0;              // the reply cannot be right
  std::uint64_t missing = 0;            // well, and the key was not there (part of ok)
  std::uint64_t by_lease = 0;           // served under a read lease (part of ok)
  std::uint64_t confirmed = 0;          // the reply's trailers named its consistency (part of ok)
  std::uint64_t stricter = 0;           // than was asked for (part of confirmed)
  std::uint64_t wrong_consistency = 0;  // see Verdict::kWrong (part of wrong)
  ValueSizes values;                    // of those that ended well
};

constexpr std::array<const char*, 13> kSeriesNames = {
    "put",          "linearizable",      "bounded",    "serializable", "grant",
    "keepalive",    "guarded update",    "list page",  "leased",       "list linearizable",
    "list bounded", "list serializable", "list leased"};
constexpr std::size_t kPutSeries = 0;
constexpr std::size_t kGrantSeries = 4;
constexpr std::size_t kRenewalSeries = 5;
constexpr std::size_t kLeasedSeries = 8;
constexpr std::size_t kMixedListSeries = 9;  // the lists of `mixed`, in the order of ReadMode

struct WatchSummary {
  std::uint64_t watchers = 0;
  std::uint64_t events = 0;
  std::uint64_t gaps = 0;
  std::uint64_t repeats = 0;  // and events out of order
  std::uint64_t wrong = 0;    // another key's, or malformed
  std::uint64_t canceled = 0;
  std::uint64_t behind = 0;   // watchers that had not seen the last event when the run ended
  std::uint64_t resumed = 0;  // streams made anew
  Histogram latency;          // from the put's scheduled start to the event's arrival

  bool clean() const { return gaps + repeats + wrong + canceled + behind == 0; }
};

struct FleetSummary {
  std::uint64_t lost = 0;         // leases that the server no longer had
  std::uint64_t overdue = 0;      // leases that survived, but were not renewed within their TTL
  std::uint64_t unconfirmed = 0;  // agents that could not renew when the run ended
  std::uint64_t relists = 0;      // lists after a compaction
  Micros longest_unrenewed = 0;   // between two replies for one lease
  Micros startup = 0;             // until all agents were first up
  std::uint64_t outage_count = 0;
  std::vector<Outage> outages;  // the first of them

  bool clean() const { return lost + overdue + unconfirmed == 0; }
};

struct RunResult {
  double seconds = 0;
  bool partial = false;  // the run was interrupted
  std::array<Series, kSeriesNames.size()> series;
  std::map<std::string, std::uint64_t> errors;  // by message
  std::uint64_t reconnects = 0;
  std::vector<CpuUse> cpu;
  WatchSummary watch;
  FleetSummary fleet;
  double busy = 0;  // the largest share of the time in which one thread did not wait for events

  // Adds the result of a thread that ran at the same time.
  void Merge(const RunResult& other);
  std::uint64_t ok() const;
  std::uint64_t bad() const;  // errors and wrong replies
  std::uint64_t Sum(std::uint64_t Series::*count) const;
};

// Says why the result may not be what was asked for: an interruption, a missed rate, a saturated
// generator, or reads of missing keys. The report has these after the SetupWarnings.
std::vector<std::string> Warnings(const Options& options, const RunResult& result);
std::string ToJson(const Options& options, const RunResult& result);
// Returns a fleet's counts so far as one line of JSON, which begins with the members in `state`.
std::string FleetStatusJson(std::string_view state, const RunResult& result);
// The table of a result as ToJson wrote it.
StatusOr<std::string> TableOf(const std::string& json);

}  // namespace coppice::loadgen
