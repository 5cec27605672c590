#pragma once

#include <string>
#include <vector>

#include "common/base/status.h"

namespace coppice::process {

// Setting is a value given for a flag on the command line, in the environment or in a file.
struct Setting {
  std::string flag;  // "--data-dir"; it may be unknown
  std::string value;
  std::string origin;   // for messages: "--data-dir", "ETCD_DATA_DIR" or "data-dir (etcd.yml:3)"
  bool nested = false;  // The YAML value is neither a scalar nor a list of scalars.
};

// Reads a configuration file in etcd's format: YAML or JSON whose keys are flag names, with
// sections such as client-transport-security. Lists become comma-separated values, and keys without
// a value are left out. Appends to `warnings` if part of the file is ignored. InvalidArgument gives
// the path and, for a syntax error, the line.
StatusOr<std::vector<Setting>> ReadConfigFile(const std::string& path,
                                              std::vector<std::string>& warnings);

}  // namespace coppice::process
