#include "loadgen/generator/fleet/fleet.h"

#include <fmt/format.h>

#include <charconv>

#include "loadgen/generator/fleet/setup.h"

namespace coppice::loadgen {
namespace {

constexpr std::size_t kDistinctErrorsMax = 100;

}  // namespace

Fleet::Fleet(const Options& run_options)
    : options(run_options),
      rng(options.seed, options.first_agent),
      outages(options.agents),
      agents_at(options.targets.size()) {}

void Fleet::CountReply(std::size_t series, Time sent) {
  if (!measuring) return;
  ++result.series[series].ok;
  result.series[series].latency.Add(clock.Now() - sent);
}

void Fleet::CountError(const Status& error) {
  last_error = WithLimitNamed(error);
  const bool fits = result.errors.size() < kDistinctErrorsMax || result.errors.contains(last_error);
  ++result.errors[fits ? last_error : "other errors"];
}

std::string ConfigPrefix(const Options& options) {
  return options.prefix + "config/";
}

std::string GroupPrefix(const Options& options, std::size_t agent) {
  return fmt::format("{}groups/{}/", options.prefix, agent / options.group_size);
}

std::size_t NumberOfKey(std::string_view key) {
  key.remove_prefix(key.rfind('/') + 1);
  std::size_t number = SIZE_MAX;
  const char* const end = key.data() + key.size();
  return std::from_chars(key.data(), end, number).ptr == end ? number : SIZE_MAX;
}

std::string StampedValue(const Options& options, std::int64_t unix_us) {
  return fmt::format("{:.<{}}", unix_us, options.value_size);
}

std::int64_t StampOf(std::string_view value) {
  std::int64_t unix_us = 0;
  std::from_chars(value.data(), value.data() + value.size(), unix_us);
  return unix_us;
}

}  // namespace coppice::loadgen
