#pragma once

#include <functional>
#include <memory>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "client/cache_floors.h"
#include "client/cache_options.h"
#include "client/caches.h"
#include "client/credentials.h"
#include "client/driver.h"
#include "client/stubs.h"
#include "client/types.h"
#include "client/watcher.h"

namespace coppice::client {

struct ClientOptions {
  // Of proxies (or any node): host:port, http://host:port or https://host:port.
  std::vector<std::string> endpoints{};
  Tls tls{};
  Prefer prefer = Prefer::kLeastBusy;
  Micros dial_timeout = 2 * kSecond;
  Micros timeout = 7 * kSecond;          // of a call, all its attempts included
  Micros attempt_timeout = 3 * kSecond;  // CoreOptions says what of
  std::uint32_t unreached_passes_max = 0;
  Credentials credentials{};
  std::vector<CacheOptions> caches{};  // prefixes whose reads Range may serve from memory
};

// The coppice-* trailers of a reply (docs/reference/metadata.md); "-" where there is none. A read
// from memory has the consistency "cache", and its proven staleness.
struct Served {
  std::string by = "-";
  std::string consistency = "-";
  std::string staleness = "-";
};

struct CallResult {
  Outcome outcome = Outcome::kOk;
  Status status;         // etcd's code and message; OK only with kOk
  bool reached = false;  // an endpoint was connected to
  Served served{};
  bool login_failed = false;  // the last attempt got no token, so the call itself was not sent

  bool ok() const { return outcome == Outcome::kOk; }
};

template <typename Reply>
struct Result : CallResult {
  Reply reply{};
};

// Whether a reply reads or changes keys, and so advances the session. The revision of any other,
// such as a keep-alive, would only make later reads wait for writes that the client knows nothing
// of.
template <typename Reply>
bool TouchesKeys(const Reply& reply) {
  namespace pb = etcdserverpb;
  if constexpr (std::is_same_v<Reply, pb::LeaseTimeToLiveResponse>) return !reply.keys().empty();
  return std::disjunction_v<
      std::is_same<Reply, pb::RangeResponse>, std::is_same<Reply, pb::PutResponse>,
      std::is_same<Reply, pb::DeleteRangeResponse>, std::is_same<Reply, pb::TxnResponse>,
      std::is_same<Reply, pb::LeaseRevokeResponse>, std::is_same<Reply, v3lockpb::LockResponse>,
      std::is_same<Reply, v3lockpb::UnlockResponse>,
      std::is_same<Reply, v3electionpb::CampaignResponse>,
      std::is_same<Reply, v3electionpb::ProclaimResponse>,
      std::is_same<Reply, v3electionpb::LeaderResponse>,
      std::is_same<Reply, v3electionpb::ResignResponse>>;
}

// A client of Coppice, and of any etcd v3 server: blocking calls and watches over one session.
//
//   client::Client client({.endpoints = {"10.0.2.1:2379", "10.0.2.2:2379"}});
//
//   etcdserverpb::PutRequest put;
//   put.set_key("colour");
//   put.set_value("blue");
//   const auto done = client.Put(put);
//   if (done.outcome == client::Outcome::kUnknown) { ... }  // read, then decide
//
//   etcdserverpb::RangeRequest get;
//   get.set_key("colour");
//   // From whatever replica is at hand, and yet it has the put: the session's revision goes along.
//   const auto found = client.Range(get, {.mode = ReadMode::kSerializable});
//
//   etcdserverpb::WatchCreateRequest create;
//   create.set_key("colour");
//   const auto watcher = client.Watch(create);
//   etcdserverpb::WatchResponse response;
//   while (watcher->Next(response)) { ... }
//
// Reads are tried again elsewhere until they are answered or out of time. A mutation is sent again
// only when it was certainly not done. Endpoint choice, pauses and the session are core.h's.
//
// etcd ignores coppice-min-revision, so the client checks the revision of each range and read-only
// transaction itself. Range and Txn repeat one that is too old as a linearizable read. If that is
// too old as well, or the read was made with Call, it fails with kOutOfRange.
//
// Given a name and password, the client logs in at its first call. When the server refuses the
// token, it logs in again and repeats the call or resumes the watch. While authentication is
// disabled it sends no token. A `token` or `authorization` in a call's metadata overrides all this.
//
// With ClientOptions::caches, Range serves a serializable read within a cached prefix from memory,
// and a bounded one if the cache can prove its bound (docs/reference/cpp-client.md).
//
// Thread: any; each call blocks its caller. Outlives its watchers.
class Client {
 public:
  explicit Client(const ClientOptions& options);

  Result<etcdserverpb::RangeResponse> Range(const etcdserverpb::RangeRequest& request,
                                            const CallOptions& options = {});
  Result<etcdserverpb::PutResponse> Put(const etcdserverpb::PutRequest& request,
                                        const CallOptions& options = {});
  Result<etcdserverpb::DeleteRangeResponse> DeleteRange(
      const etcdserverpb::DeleteRangeRequest& request, const CallOptions& options = {});
  // A read, if there is nothing but Range in it.
  Result<etcdserverpb::TxnResponse> Txn(const etcdserverpb::TxnRequest& request,
                                        const CallOptions& options = {});
  Result<etcdserverpb::CompactionResponse> Compact(const etcdserverpb::CompactionRequest& request,
                                                   const CallOptions& options = {});
  // The revision at a time, and the stamps of changes (docs/reference/stamps.md). Both are
  // linearizable. etcd answers kUnimplemented.
  Result<RevisionAtResponse> RevisionAt(const RevisionAtRequest& request,
                                        const CallOptions& options = {});
  Result<StampsResponse> Stamps(const StampsRequest& request, const CallOptions& options = {});
  std::unique_ptr<Watcher> Watch(const etcdserverpb::WatchCreateRequest& create,
                                 const CallOptions& options = {});

  // Any other unary call: `call` is (const Stubs&, grpc::ClientContext&, Reply&) -> grpc::Status,
  // and runs once for each attempt. `request` tells the caches which keys the call touches. Without
  // it, all of them must reach the revision of a reply that touches keys.
  template <typename Reply, typename Fn, typename Request = AnyKeys>
  Result<Reply> Call(Kind kind, const CallOptions& options, Fn&& call,
                     const Request& request = {}) {
    constexpr bool kHasKeys = std::is_same_v<Reply, etcdserverpb::RangeResponse> ||
                              std::is_same_v<Reply, etcdserverpb::TxnResponse>;
    Result<Reply> result;
    static_cast<CallResult&>(result) =
        Run(kind, options, [&](const Stubs& stubs, grpc::ClientContext& context, ReplyHeader& out) {
          result.reply.Clear();
          grpc::Status status = call(stubs, context, result.reply);
          if constexpr (requires { result.reply.header().revision(); }) {
            out = {result.reply.header().cluster_id(),
                   TouchesKeys(result.reply) ? result.reply.header().revision() : 0,
                   kHasKeys && kind == Kind::kRead && result.reply.has_header()};
          }
          return status;
        });
    if constexpr (requires { result.reply.header().revision(); }) {
      if (!caches_.empty() && result.ok() && TouchesKeys(result.reply)) {
        caches_.Raise(FloorsOf(request, result.reply));
      }
    }
    return result;
  }

  // Waits until the cache of `prefix` is loaded, within the options' timeout and stop. Fails at
  // once while the prefix exceeds the cache's limit, or the client may not read it.
  Status WaitForCache(const std::string& prefix, const CallOptions& options = {});
  // Its error is kNotFound if ClientOptions::caches lacks that prefix.
  CacheStats cache_stats(const std::string& prefix) { return caches_.Stats(prefix); }

  // Logs in unless the client has a token, and returns the token for calls made without this class.
  // It is empty if there are no credentials or authentication is disabled.
  Result<std::string> LogIn(const CallOptions& options = {});

  // The highest revision at which the client has read or changed keys. Each call carries it.
  SessionRevision session() { return driver_.session(); }
  std::vector<std::string> endpoints() const;

 private:
  using Attempt =
      std::function<grpc::Status(const Stubs&, grpc::ClientContext&, ReplyHeader& header)>;
  CallResult Run(Kind kind, const CallOptions& options, const Attempt& attempt);
  void RunAttempt(const Send& send, Mailbox& mailbox, const Attempt& attempt, CallResult& result);

  const ClientOptions options_;
  Driver driver_;
  Caches caches_;  // its threads use the members above
};

}  // namespace coppice::client
