#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "common/base/consistency.h"

namespace coppice {

// ListenerDefault holds the options of a client listener, and is the consistency of the requests
// that choose none there. If it has prefixes, that holds only for reads within them, and other
// requests are linearizable. The registry carries the checksums, but none of the strings.
struct ListenerDefault : Consistency {
  std::vector<std::string> prefixes{};  // sorted
  // A checksum of the prefixes, `via`, `local_watches` and `syncs_in_zone`; 0: it has none.
  std::uint32_t scope = 0;
  bool local_watches = false;      // watch-start=local
  bool syncs_in_zone = false;      // sync=zone
  bool allows_compaction = false;  // compaction=allow; it matters only with a namespace
  std::string key_namespace{};     // precedes every key of its clients
  // With a namespace: a checksum of all options. Otherwise 0.
  std::uint64_t namespace_kind = 0;
  // With a namespace or sync=zone: this node's URLs with the same options, and its --zone.
  std::vector<std::string> own_urls{};
  std::string own_zone{};

  bool has_namespace() const { return namespace_kind != 0; }
  bool operator==(const ListenerDefault&) const = default;
};

// The default at a listener, by rpc::Call::listener(). A missing one is linearizable.
inline const ListenerDefault& DefaultAt(const std::vector<ListenerDefault>& defaults,
                                        int listener) {
  static const ListenerDefault kLinearizable{};
  const auto index = static_cast<std::size_t>(listener);
  return index < defaults.size() ? defaults[index] : kLinearizable;
}

}  // namespace coppice
