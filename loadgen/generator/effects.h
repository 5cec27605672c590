#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// Whether an option, such as "--keys", would change this run. Aborts if there is no such option.
bool HasEffect(const Options& options, std::string_view option);

// Returns the warnings that are known before the load starts: options without effect, and targets
// or keys that are not used as asked. Call it after the login and the probe.
std::vector<std::string> SetupWarnings(const Options& options);

}  // namespace coppice::loadgen
