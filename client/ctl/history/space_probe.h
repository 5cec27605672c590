#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "client/ctl/history/reader.h"
#include "client/ctl/history/space_budget.h"

namespace coppice::ctl {

// SpaceProbe reads the sizes and limits of the server at one address, from its Status and, for what
// that lacks, its /metrics. Thread: one at a time; calls block for a few seconds at most.
class SpaceProbe {
 public:
  // `quota_bytes`, unless 0, applies if the server reports no quota or a higher one.
  SpaceProbe(const Context& context, const std::string& address, bool is_coppice,
             std::int64_t quota_bytes);

  // Returns false if the server does not answer. Without `with_metrics`, it may omit readings.
  bool Read(bool with_metrics);

  // These describe the last successful Read.
  const std::vector<SpaceReading>& readings() const { return readings_; }
  // Empty if the user may not call Status.
  const etcdserverpb::ResponseHeader& header() const { return status_.header(); }
  bool ReportsError(std::string_view text) const;
  // What could not be read, as a warning; empty if everything could.
  const std::string& gap() const { return gap_; }

  const std::string& address() const { return address_; }

 private:
  void ReadCoppiceMetrics();
  void AddEtcdReading(SpaceReading reading);
  std::string Scrape() const;

  Options options_;
  const std::string address_;
  const bool is_coppice_;
  const std::int64_t given_quota_;
  client::Client client_;
  etcdserverpb::StatusResponse status_;
  std::int64_t etcd_quota_ = 0;  // if Status has none; negative: no limit
  bool had_metrics_ = false;
  std::vector<SpaceReading> readings_;
  std::string gap_;
};

using SpaceProbes = std::vector<std::unique_ptr<SpaceProbe>>;

// Returns a probe for each member that answers at one of --endpoints or at its own client URL.
// Warns on standard error of what cannot be checked.
SpaceProbes ProbeMembers(const Context& context, HistoryReader& reader, std::int64_t quota_bytes);

}  // namespace coppice::ctl
