#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace coppice::ctl {

// Returns the status page's errors and warnings for a report of /ui/data, each as "TITLE: TEXT" and
// safe to print. The rules are those of findProblems in common/ui/page/model.js. Pure.
StatusOr<std::vector<std::string>> ClusterProblems(std::string_view report);

}  // namespace coppice::ctl
