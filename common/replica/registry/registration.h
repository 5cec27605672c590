#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "common/base/ids.h"
#include "common/base/listener_default.h"
#include "common/base/node_role.h"
#include "common/base/time.h"
#include "common/base/version.h"

namespace coppice::replica {

// NamespaceUrl is the client URL of a listener with a namespace.
struct NamespaceUrl {
  std::uint64_t kind = 0;  // ListenerDefault::namespace_kind
  std::string url;
  bool operator==(const NamespaceUrl&) const = default;
};

// What a learner or proxy says of itself when it registers.
struct Registration {
  NodeId id;
  std::string name;
  NodeRole role = NodeRole::kLearner;
  std::vector<std::string> client_urls;
  std::vector<std::string> peer_urls;
  std::string metrics_url;
  NodeId parent;          // its upstream now; 0 = none
  std::int64_t boot = 0;  // wall clock at process start, us: only to tell which of two processes
                          // with one name is the newer
  Micros ttl = 10 * kSecond;
  std::string zone{};  // --zone: empty, or a name that IsZoneName accepts
  // The default consistency at each of client_urls, without its prefixes; empty from a release
  // before 0.5.
  std::vector<ListenerDefault> read_defaults{};
  std::vector<NamespaceUrl> namespace_urls{};
  // The three members above as text, which follows the metrics URL in the encoding. It is empty
  // unless an earlier release wrote the record (common/migration).
  std::string url_fragments{};

  auto basics() const {
    return std::tie(id, name, role, client_urls, peer_urls, metrics_url, parent, boot, ttl);
  }
  bool operator==(const Registration&) const = default;
};

// A registered node's sign of life, as old as `age` says when it is sent; each hop adds the time
// it held it, measured on its own clock.
struct Renewal {
  NodeId id;
  std::int64_t boot = 0;
  Micros age = 0;
  // These two are from the node's io::Hello at the first hop.
  MinorVersion version = kUnknownVersion;
  bool unverified = false;
  bool operator==(const Renewal&) const = default;
};

// What goes towards the leader (frame kRegistryRenew): renewals of the sender and of all below it,
// and full registrations of those that do not yet find themselves in the registry as they are.
struct RenewBundle {
  std::vector<Renewal> renewals;
  std::vector<Registration> joins;
  bool empty() const { return renewals.empty() && joins.empty(); }
  // Records what the Hello says about the node that sent this bundle. The receiver calls this.
  void SetSenderVersion(NodeId sender, MinorVersion version, bool unverified = false);
};

// Limits of one registration: what a stranger may make every node keep.
constexpr std::size_t kRegistrationNameMax = 256;
constexpr std::size_t kRegistrationUrlsMax = 16;
constexpr std::size_t kRegistrationNamespaceUrlsMax = 1024;
constexpr std::size_t kRegistrationUrlBytesMax = 512;
constexpr Micros kRegistrationTtlMin = 1 * kSecond;
constexpr Micros kRegistrationTtlMax = 600 * kSecond;
// Empty if acceptable, else what is wrong with it.
std::string CheckRegistration(const Registration& registration);

// Moves the client URLs whose default has a namespace to `namespace_urls`, and drops those beyond
// the limits.
void SeparateNamespaces(Registration& registration);

// Whether only its own host can reach the node's peer URLs, or its client URLs if it has none.
bool HasOnlyLocalUrls(const Registration& node);

// A zone's name has 1 to 63 ASCII letters, digits, '-', '_' and '.', which covers the values of
// Kubernetes labels. The rule is part of the format: every replica must decode the same zone.
constexpr std::size_t kZoneNameMax = 63;
bool IsZoneName(std::string_view name);

void PutRegistration(std::string& out, const Registration& registration);
bool ReadRegistration(std::string_view bytes, Registration& out);
std::string EncodeRenewal(const Renewal& renewal);
bool DecodeRenewal(std::string_view bytes, Renewal& out);

}  // namespace coppice::replica
