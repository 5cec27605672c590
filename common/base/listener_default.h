#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "common/base/consistency.h"

namespace coppice {

// ListenerDefault is the consistency of the requests that choose none at a listener. If it has
// prefixes, it holds only for reads within them, and other requests are linearizable.
struct ListenerDefault : Consistency {
  std::vector<std::string> prefixes{};  // sorted; the registry does not carry them
  std::uint32_t scope = 0;              // a checksum of the prefixes; 0: there are none

  bool operator==(const ListenerDefault&) const = default;
};

// The default at a listener, by rpc::Call::listener(). A missing one is linearizable.
inline const ListenerDefault& DefaultAt(const std::vector<ListenerDefault>& defaults,
                                        int listener) {
  static const ListenerDefault kLinearizable{};
  const auto index = static_cast<std::size_t>(listener);
  return index < defaults.size() ? defaults[index] : kLinearizable;
}

// A watch stream gets its consistency before it names any keys, so a default with prefixes does not
// apply to it.
inline std::vector<Consistency> WatchDefaults(const std::vector<ListenerDefault>& defaults) {
  std::vector<Consistency> out(defaults.size());
  for (std::size_t i = 0; i < defaults.size(); ++i) {
    if (defaults[i].prefixes.empty()) out[i] = static_cast<const Consistency&>(defaults[i]);
  }
  return out;
}

}  // namespace coppice
