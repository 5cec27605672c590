#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace coppice::process {

inline constexpr std::string_view kConfigFileFlag = "--config-file";
inline constexpr std::string_view kCheckConfigFlag = "--check-config";
inline constexpr std::string_view kSecuritySections[] = {"client-transport-security",
                                                         "peer-transport-security"};

// Setting is a value given for a flag on the command line, in the environment or in a file.
struct Setting {
  enum class Source : std::uint8_t { kArgument, kVariable, kFile };

  std::string flag;  // "--data-dir"; it may be unknown
  std::string value;
  std::string origin;  // for messages: "--data-dir", "ETCD_DATA_DIR" or "data-dir (etcd.yml:3)"
  Source source = Source::kArgument;
  bool unset = false;            // An empty variable or YAML value selects the default.
  bool nested = false;           // The YAML value is neither a scalar nor a list of scalars.
  bool in_section = false;       // The key is in one of kSecuritySections.
  bool concerns_access = false;  // It is in such a section, or has keys that restrict access.
};

// Returns the last value of `flag`; empty if there is none.
std::string LastValueOf(const std::vector<Setting>& settings, std::string_view flag);

// Returns the key for `flag`, at the top of a file or in its security section.
std::string YamlKeyOf(std::string_view flag, bool in_section);

// Reads a configuration file in etcd's format: YAML or JSON whose keys are flag names, with
// sections such as client-transport-security. Lists become comma-separated values. InvalidArgument
// gives the path and, for a syntax error, the line. A file that sets nothing is an error too.
StatusOr<std::vector<Setting>> ReadConfigFile(const std::string& path);

}  // namespace coppice::process
