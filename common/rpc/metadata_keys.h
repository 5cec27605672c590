#pragma once

#include <algorithm>
#include <string_view>

namespace coppice::rpc {

// Returns the Coppice metadata key that `name` spells, possibly with underscores as in
// coppice_max_staleness, or else `name`. Other names with an underscore may be the application's
// own.
inline std::string_view CanonicalKey(std::string_view name) {
  const auto spells = [](char given, char known) {
    return given == known || (given == '_' && known == '-');
  };
  for (const std::string_view key :
       {"coppice-consistency", "coppice-max-staleness", "coppice-min-revision"}) {
    if (std::equal(name.begin(), name.end(), key.begin(), key.end(), spells)) return key;
  }
  return name;
}

}  // namespace coppice::rpc
