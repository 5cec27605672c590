#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "common/process/flags/command_line.h"

namespace coppice::voter {

// FeatureGates collects etcd's feature gates (etcd server/features), from --feature-gates and from
// the --experimental-* flags that preceded them. Only InitialCorruptCheck has an effect; a gate
// that asks for behavior Coppice lacks produces a warning. Thread: main's.
class FeatureGates {
 public:
  // Registers the flags. This object must outlive the parsing.
  void Add(process::CommandLine& line);

  bool initial_corrupt_check() const;

 private:
  std::string ParseList(const std::string& list, std::vector<std::string>& warnings);

  std::map<std::string, bool, std::less<>> given_;
};

}  // namespace coppice::voter
