#pragma once

#include <string_view>

#include "common/replica/registry/registration.h"

// Releases before 0.17 logged and stored parts of a registration as fragments of its metrics URL
// (docs/internals/formats.md, "Registry"). Pure.
namespace coppice::migration {

// In their order in the URL.
constexpr std::string_view kNamespacesFragment = "#namespaces=";
constexpr std::string_view kScopesFragment = "#scopes=";
constexpr std::string_view kReadsFragment = "#reads=";
constexpr std::string_view kZoneFragment = "#zone=";
constexpr int kKindBase = 36;

// Moves the fragments from `metrics_url` to `url_fragments`, and sets the members that they encode.
// A malformed fragment, and all before it, remain part of the URL.
void ReadUrlFragments(replica::Registration& node);

// Whether those releases decode the two to the same value.
bool EqualInOldFields(const replica::Registration& a, const replica::Registration& b);

}  // namespace coppice::migration
