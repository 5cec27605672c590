#pragma once

#include <set>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/process/flags/flags.h"

namespace coppice::process {

// Keeps a wildcard to its own IP version where another URL has the same port with the other version
// (0.0.0.0 and [::1]): a dual-stack socket would collide with it. Called before anything listens.
void ChooseIpStacks(CommonFlags& flags, const std::vector<api::Url>& peer_urls);

// Refuses an address that is given twice. It opens no socket.
Status CheckDistinctListeners(const CommonFlags& flags, const std::vector<api::Url>& peer_urls);

std::set<std::string> NamespacesOf(const CommonFlags& flags);
// A namespace is a plain prefix, so /team-a contains /team-ab. Refuses two such namespaces, unless
// the outer one ends with a separator or the inner one continues with a slash.
Status CheckNamespaces(const CommonFlags& flags);
// Other nodes' namespaces are unknown, so each that does not end with a separator gets a warning.
std::vector<std::string> NamespaceWarnings(const CommonFlags& flags);

// Whether this process may listen on all the addresses that it was given: binds them, all at once,
// and lets them go. Called before anything is made on disk, since log and store name the node of
// the peer address they were made with, and who has to choose another port must find nothing in the
// way. Listening itself may still fail, if somebody takes a port in between. An address that
// cannot be bound: an error that names it and says what to do. Thread: main's.
Status CheckListening(const CommonFlags& flags, const std::vector<api::Url>& peer_urls);

}  // namespace coppice::process
