#include "common/tls/monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/tls/validity.h"

namespace coppice::tls {

Monitor::Monitor(io::MakeStreamFilter all_clients, metrics::Registry& metrics)
    : metrics_(metrics), all_clients_(std::move(all_clients)) {}

void Monitor::Watch(const io::MakeStreamFilter& filters,
                    const std::array<std::string_view, 3>& flags) {
  using State = Finding::State;
  watched_.push_back(filters);
  LogValidity(filters);
  // A reload changes neither the files nor their order.
  const std::vector<Finding> files = CheckValidity(filters);
  for (std::size_t i = 0; i < files.size(); ++i) {
    const std::string label =
        fmt::format(R"(flag="{}")", flags[static_cast<std::size_t>(files[i].use)]);
    const auto add = [&](std::string_view name, std::string_view help, auto read) {
      metrics_.AddGauge(name, help, label, [filters, i, read] {
        return static_cast<double>(read(CheckValidity(filters)[i]));
      });
    };
    add("coppice_certificate_expiry_timestamp_seconds",
        "When the first certificate of the loaded file expires",
        [](const Finding& file) { return file.expiry; });
    add("coppice_certificate_renewal_due", "1 if a certificate of the file is due for renewal",
        [](const Finding& file) { return file.state == State::kDue; });
    add("coppice_certificate_invalid",
        "1 if a needed certificate of the file has expired or is not yet valid",
        [](const Finding& file) { return file.state == State::kInvalid; });
  }
}

std::string Monitor::WhyNoClientConnects() const {
  for (const Finding& file : CheckValidity(all_clients_)) {
    if (file.fails_handshakes) return file.text;
  }
  return "";
}

void Monitor::Describe(std::vector<std::string>& invalid, std::vector<std::string>& due) const {
  for (const io::MakeStreamFilter& filters : watched_) {
    LogValidity(filters);
    for (const Finding& file : CheckValidity(filters)) {
      if (file.state == Finding::State::kValid) continue;
      auto& texts = file.state == Finding::State::kInvalid ? invalid : due;
      // Clients and peers may share a file.
      if (std::ranges::count(texts, file.text) == 0) texts.push_back(file.text);
    }
  }
}

}  // namespace coppice::tls
