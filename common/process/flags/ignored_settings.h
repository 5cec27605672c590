#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/process/flags/config_file.h"

namespace coppice::process {

// IgnoredSettings decides what becomes of each setting that was given but will have no effect. Most
// cause a warning, because etcd's files and environments hold much that is not meant for us. One
// that restricts access (access_flags.h) stops the start, unless the settings in effect impose that
// restriction anyway. Messages leave values out, since they may be secrets. Thread: main's.
class IgnoredSettings {
 public:
  // `flags` are the program's flags that have an effect. `warnings` outlives this object.
  IgnoredSettings(std::vector<std::string> flags, std::vector<std::string>& warnings);

  // The program has no such flag.
  void Unknown(const Setting& setting);
  // Call it for every setting; it looks only at those that are empty or blank.
  void MayBeEmpty(const Setting& setting);
  void Overridden(const Setting& earlier, const Setting& later);
  // `settings` are arguments and variables, which the configuration file at `path` replaces.
  void BesideFile(const std::vector<Setting>& settings, std::string_view path);
  // `flag` has taken the argument `next`, which names a flag, for its value.
  void Swallowed(std::string_view flag, std::string_view next);
  // For any other reason. `why` includes the remedy.
  void NotRead(const Setting& setting, std::string_view why);

  // Returns InvalidArgument for the first setting that must not be ignored.
  Status Check(const std::vector<Setting>& effective) const;

 private:
  // `message` stops the start, unless `flag` restricts access, and has `value` if that is set.
  struct Objection {
    std::string message;
    std::string flag = {};
    std::optional<std::string> value = {};
    std::string_view beside = {};  // as in AccessFlag
  };

  std::string_view MeantFlag(const Setting& setting) const;

  std::vector<std::string> names_;  // of flags and sections
  std::vector<std::string>& warnings_;
  std::vector<Objection> objections_;
};

}  // namespace coppice::process
