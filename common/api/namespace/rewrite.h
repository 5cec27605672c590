#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/api/namespace/key_layout.h"
#include "common/mvcc_types/key_range.h"

// These functions move the keys of whole messages into a namespace and out of it, without parsing
// the other fields. `prefix` is the namespace, and is not empty. Pure. Thread: any.
namespace coppice::api {

// Returns the full keys of `range`. One without an end stops where the namespace does.
mvcc::KeyRange AddNamespace(std::string_view prefix, const mvcc::KeyRange& range);
// Returns all keys that begin with `prefix`.
mvcc::KeyRange KeysOfNamespace(std::string_view prefix);

enum class Rewritten : std::uint8_t { kOk, kMalformed, kTooLarge };

// Appends `request` to `out` with full keys, unless `out` would exceed `bytes_max`. An empty key
// stays empty, so it is refused as it is without a namespace. Every occurrence of a field is
// rewritten, so no way of repeating or merging fields names a key outside.
Rewritten AddNamespace(std::string_view prefix, const KeyLayout& layout, std::string_view request,
                       std::size_t bytes_max, std::string& out);

// Appends `response` to `out` without the prefix of its keys. Leaves out the keys that are not
// inside. Returns false if it is malformed.
bool StripNamespace(std::string_view prefix, const KeyLayout& layout, std::string_view response,
                    std::string& out);

// The prefix itself is not inside, because it would be the empty key.
inline bool IsInNamespace(std::string_view prefix, std::string_view key) {
  return key.size() > prefix.size() && key.starts_with(prefix);
}

}  // namespace coppice::api
