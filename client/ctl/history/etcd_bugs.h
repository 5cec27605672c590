#pragma once

#include <charconv>
#include <string_view>

namespace coppice::ctl {

// EtcdBugs lists the faults of old etcd releases that the history commands must avoid.
struct EtcdBugs {
  // The answer to a progress request can overtake events.
  bool early_progress = false;
  // A canceled read-only transaction can crash the server (etcd issues 14110 and 14891).
  bool fragile_read_txn = false;

  static EtcdBugs Of(std::string_view version) {
    const bool is_3_4 = version.starts_with("3.4.");
    if (!is_3_4 && !version.starts_with("3.5.")) return {};
    int patch = 0;
    std::from_chars(version.data() + 4, version.data() + version.size(), patch);
    return {patch < (is_3_4 ? 31 : 13), patch < (is_3_4 ? 23 : 7)};
  }
};

}  // namespace coppice::ctl
