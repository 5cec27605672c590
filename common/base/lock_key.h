#pragma once

#include <algorithm>
#include <cstddef>
#include <string_view>

namespace coppice {

// Whether a key has the shape of a lock's key (docs/reference/metadata.md).
// python-etcd3 locks "/locks/NAME". Go's recipes and the Lock service use "NAME/LEASE", with the
// lease ID in hexadecimal. Generated IDs have 16 digits; those of etcd and 0.8 can be shorter.
inline bool LooksLikeLockKey(std::string_view key) {
  if (key.starts_with("/locks/")) return true;
  for (std::size_t digits = 14; digits <= 16 && digits < key.size(); ++digits) {
    if (key[key.size() - digits - 1] != '/') continue;
    const std::string_view lease = key.substr(key.size() - digits);
    return lease.front() != '0' && std::all_of(lease.begin(), lease.end(), [](char c) {
             return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
           });
  }
  return false;
}

}  // namespace coppice
