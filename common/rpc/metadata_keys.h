#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <string_view>

namespace coppice::rpc {

// MetadataKeys names the metadata that a server's owner wants to see. The server collects their
// values, and does not know what they mean. The strings outlive the server.
struct MetadataKeys {
  static constexpr std::size_t kMax = 4;

  // In lower case. Unused places are empty.
  std::array<std::string_view, kMax> names{};
  // A key that only sets Metadata::flag, if its value is "true". Repeating it costs no copy.
  std::string_view flag{};
  // Any other key that begins with this is reported as unknown. Empty: none is.
  std::string_view prefix{};
  // A trailer whose value differs in every response, and so stays out of the HPACK table.
  std::string_view varying_trailer{};
  // The trailers that a browser may show to a page of another origin, separated by commas.
  std::string_view exposed_trailers{};

  // Returns the place of the key that `name` spells, possibly with underscores for its hyphens.
  std::optional<std::size_t> Find(std::string_view name) const {
    const auto spells = [](char given, char known) {
      return given == known || (given == '_' && known == '-');
    };
    for (std::size_t i = 0; i < kMax && !names[i].empty(); ++i) {
      if (std::equal(name.begin(), name.end(), names[i].begin(), names[i].end(), spells)) return i;
    }
    return std::nullopt;
  }
  bool IsFlag(std::string_view name) const { return !flag.empty() && name == flag; }
  bool HasPrefix(std::string_view name) const {
    return !prefix.empty() && name.starts_with(prefix);
  }
};

}  // namespace coppice::rpc
