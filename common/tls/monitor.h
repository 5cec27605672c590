#pragma once

#include <array>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/metrics.h"
#include "common/io/stream_filter.h"

namespace coppice::tls {

// Monitor reports the validity of a server's certificates to the metrics, /readyz and
// the status page. It only reports: it closes no connection and refuses no handshake. Each question
// looks at the files, so a renewal counts even if nobody connects.
// Thread: main's until the loops run, then any.
class Monitor {
 public:
  // `all_clients` is the filter of every client listener, or null if one takes plain text.
  // `metrics` outlives this.
  Monitor(io::MakeStreamFilter all_clients, metrics::Registry& metrics);

  // `flags` names the flag of each FileUse. `filters` may be null. Before the loops run.
  void Watch(const io::MakeStreamFilter& filters, const std::array<std::string_view, 3>& flags);

  // Returns why no client listener can complete a handshake, or an empty string.
  std::string WhyNoClientConnects() const;
  // Appends a sentence for each file that is not valid, or is due for renewal.
  void Describe(std::vector<std::string>& invalid, std::vector<std::string>& due) const;

 private:
  metrics::Registry& metrics_;
  const io::MakeStreamFilter all_clients_;
  std::vector<io::MakeStreamFilter> watched_;
};

}  // namespace coppice::tls
