#pragma once

#include <string_view>

namespace coppice::process {

// Whether etcd's server has `flag` too. Flags that are accepted only for compatibility, and old
// names, are not listed. Thread: any.
bool IsSharedWithEtcd(std::string_view flag);

}  // namespace coppice::process
