#pragma once

#include <string>
#include <vector>

#include "common/process/flags/config_file.h"
#include "common/process/flags/ignored_settings.h"

namespace coppice::process {

// Returns a setting for each variable with one of the prefixes, in the order of the prefixes:
// PREFIX_DATA_DIR is --data-dir. Thread: main's.
std::vector<Setting> ReadEnvironment(const std::vector<std::string>& prefixes,
                                     IgnoredSettings& ignored);

}  // namespace coppice::process
