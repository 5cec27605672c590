#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "common/load/usage.h"

namespace coppice::ui {

// The usage of all nodes, added up.
struct ClusterUsage {
  load::Usage usage;
  std::uint32_t nodes = 0;           // that are counted
  std::vector<std::string> missing;  // the names of the others
};

// Returns the value of "top" in /ui/data (docs/internals/status-page.md). Pure.
nlohmann::json TopJson(const load::Usage& usage);

}  // namespace coppice::ui
