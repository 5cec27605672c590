#pragma once

#include <cstdint>
#include <span>
#include <string_view>

// The flags that restrict who may use a node, or what a client may see. A node does not start if
// it would ignore one of them (ignored_settings.h). Thread: any.
namespace coppice::process {

// Where an empty value is taken for a mistake, such as a shell variable that is not set.
enum class EmptyIsError : std::uint8_t {
  kNowhere,
  kInArguments,  // etcd's files and environments list unused flags with empty values.
  kEverywhere,
};

struct AccessFlag {
  std::string_view name;
  EmptyIsError empty = EmptyIsError::kNowhere;
  std::string_view open = {};    // a value that restricts nothing
  std::string_view beside = {};  // if set, an empty value is an error only beside this flag
};

// It includes flags that only some of the servers have.
std::span<const AccessFlag> AllAccessFlags();

// Returns null if `name` is another flag.
const AccessFlag* FindAccessFlag(std::string_view name);

// Whether `flag` with this value allows less than its default does.
bool RestrictsAccess(std::string_view flag, std::string_view value);

}  // namespace coppice::process
