#include "common/ui/top.h"

#include <nlohmann/json.hpp>

#include "common/base/printable.h"

namespace coppice::ui {
namespace {

nlohmann::json LoadJson(const load::Cost& cost) {
  nlohmann::json json;
  for (std::size_t i = 0; i < load::kMeasures; ++i) {
    json[std::string(load::kMeasureNames[i])] = cost[i];
  }
  return json;
}

}  // namespace

nlohmann::json TopJson(const load::Usage& usage) {
  nlohmann::json top = {{"total", LoadJson(usage.total)}};
  for (std::size_t i = 0; i < load::kDimensions; ++i) {
    nlohmann::json entries = nlohmann::json::array();
    for (const load::Row& row : usage.rankings[i].rows) {
      entries.push_back({{"name", Printable(row.name)}, {"load", LoadJson(row.cost)}});
    }
    top[std::string(load::kDimensionNames[i])] = {{"error", LoadJson(usage.rankings[i].error)},
                                                  {"entries", std::move(entries)}};
  }
  return top;
}

}  // namespace coppice::ui
