#pragma once

#include <string>

#include "common/base/version.h"
#include "common/replica/registry/registration.h"

// 0.16 skips a registration's zone, read defaults and namespaced URLs, and drops them when it
// stores or relays one. It keeps the metrics URL, and finds them in fragments of that. Pure.
namespace coppice::compat {

// Returns the Registration::url_fragments that `node` must have for readers of `version`. They have
// only as many namespaced URLs as fit. Fragments that 0.16 has written stay as they are.
std::string UrlFragmentsFor(MinorVersion version, const replica::Registration& node);

// Encodes a kRegistryRenew frame for a peer that runs `version`.
std::string EncodeRenewBundleFor(MinorVersion version, replica::RenewBundle bundle);

}  // namespace coppice::compat
