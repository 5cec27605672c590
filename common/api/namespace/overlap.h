#pragma once

#include <string_view>

#include "absl/strings/ascii.h"

// A namespace is a plain prefix, so /team-a contains /team-ab. These rules tell such an accident
// from deliberate nesting (docs/operating/share.md). Pure.
namespace coppice::api {

// A separator is any ASCII character other than a letter or digit. No namespace, which is the empty
// string, contains all keys on purpose, and so counts as having one.
inline bool EndsWithSeparator(std::string_view key_namespace) {
  if (key_namespace.empty()) return true;
  const auto last = static_cast<unsigned char>(key_namespace.back());
  return absl::ascii_isascii(last) && !absl::ascii_isalnum(last);
}

inline bool ContainsByAccident(std::string_view outer, std::string_view inner) {
  return !EndsWithSeparator(outer) && inner.size() > outer.size() && inner.starts_with(outer) &&
         inner[outer.size()] != '/';
}

}  // namespace coppice::api
