#pragma once

#include <span>
#include <string_view>

#include "common/api/node.h"
#include "common/base/status.h"

namespace coppice::api {

// How long a client that names no deadline waits for an answer, as in etcd.
constexpr Micros kDefaultTimeout = 7 * kSecond;

// Where a proxy sends a request.
enum class Route : std::uint8_t {
  kLeader,
  kReader,   // to a node that meets its consistency; a Txn that writes goes to the leader
  kMembers,  // as kReader, but if linearizable to the leader, which knows unregistered voters too
  kBackup,   // to a fresh node, or else to the one that has applied the most
  kHashed,   // by its bytes, so that a repeated one finds the node that remembers it
  kAnyNode,  // to any node with data, ready or not, which answers or forwards it
};

// When a proxy also sends a late request to a second node.
enum class Hedging : std::uint8_t { kNever, kAsRead, kAsKeepAlive };

// One RPC of those that etcd, Coppice and gRPC's health service define.
struct MethodInfo {
  Method method = Method::kUnknown;
  std::string_view path;  // "/etcdserverpb.KV/Range"
  const char* name = "";  // "Range"
  bool client_streams = false;
  bool server_streams = false;
  // Each message of its clients' becomes a Request to the tier's Node. The others, which are
  // streams and health checks, have a StreamHandler of their own on the client's connection.
  bool to_node = false;
  // Of a request whose client names no deadline; 0: it waits for as long as it takes.
  Micros timeout = 0;
  // Changes replicated state: it goes to the leader, and a try whose outcome is unknown is not
  // sent again. (A Txn counts as a write; one that only reads takes the read path.)
  bool writes = false;
  // Answering twice does no harm: a lost try may be sent elsewhere.
  bool retry_safe = false;
  Route route = Route::kLeader;
  Hedging hedging = Hedging::kNever;
  // If it only reads, its cost and the rights that it needs depend on the keys that it names.
  bool reads_keys = false;
};

// All of them, in the order of the .proto files.
std::span<const MethodInfo> Methods();
// Null for a number that no method has. An array access.
const MethodInfo* FindMethod(Method method);

// What a node requires of a request's caller while authentication is on.
enum class Clearance : std::uint8_t {
  kCluster,    // that it is another node
  kAnyone,     // nothing but that its token, if any, is valid
  kUser,       // any user
  kRoot,       // a user with the root role
  kByRequest,  // rights that depend on the request, which its service checks
};
// A method without a rule is denied to every client. Locks, elections and range streams need none,
// as they consist of other requests.
Clearance ClearanceOf(Method method);

// For a Watchdog: the method's name, the request's size and origin.
io::Activity ActivityOf(const Request& request);

// Unimplemented, "etcdserver: not implemented yet: /etcdserverpb.Lease/LeaseGrant".
Status NotImplemented(std::string_view path);

}  // namespace coppice::api
