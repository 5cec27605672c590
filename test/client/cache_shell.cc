// Lets caches.py run its fault cases against the C++ client's cache.
//
//   cache-shell ENDPOINT[,ENDPOINT...] PREFIX MAX_AGE_MS LIMIT_BYTES [USER PASSWORD]
//
// Reads one command per line, and answers with one line of JSON. caches.py lists the commands.

#include <iostream>
#include <mutex>
#include <nlohmann/json.hpp>
#include <sstream>
#include <string>
#include <utility>

#include "absl/strings/str_split.h"
#include "client/client.h"
#include "client/key_span.h"
#include "client/lease.h"
#include "common/base/duration.h"

namespace coppice::client {
namespace {

using Json = nlohmann::json;

double Milliseconds(Micros duration) {
  return static_cast<double>(duration) / kMillisecond;
}

template <typename Reply>
StatusOr<Json> RevisionOf(const Result<Reply>& result) {
  if (!result.ok()) return result.status;
  return Json{{"revision", result.reply.header().revision()}};
}

class CacheShell {
 public:
  explicit CacheShell(ClientOptions options)
      : prefix_(options.caches[0].prefix), client_(WithCallback(std::move(options))) {}

  StatusOr<Json> Run(const std::string& line) {
    words_ = std::istringstream(line);
    std::string verb = Word();
    const bool other = verb == "other";
    if (other) verb = Word();
    if (verb == "get" || verb == "list" || verb == "count") return Read(verb, other);
    if (verb == "put" || verb == "del") return Write(verb);
    if (verb == "grant" || verb == "revoke" || verb == "keepalive") return OnLease(verb);
    if (verb == "stats") return Stats();
    if (verb == "changes") {
      const std::lock_guard lock(mutex_);
      return Json{{"changes", std::exchange(changes_, Json::array())}};
    }
    if (verb != "wait") return MakeStatus(StatusCode::kInvalidArgument, "unknown command " + verb);
    COPPICE_RETURN_IF_ERROR(client_.WaitForCache(prefix_));
    return Json::object();
  }

 private:
  std::string Word() {
    std::string word;
    words_ >> word;
    return word;
  }
  std::int64_t Number() {
    std::int64_t number = 0;
    words_ >> number;
    return number;
  }

  ClientOptions WithCallback(ClientOptions options) {
    options.caches[0].on_change = [this](const CacheChange& change) {
      Json keys = Json::array();
      for (const mvccpb::Event& event : change.events) keys.push_back(event.kv().key());
      const std::lock_guard lock(mutex_);
      changes_.push_back(
          {{"revision", change.revision}, {"keys", keys}, {"reloaded", change.reloaded}});
    };
    return options;
  }

  CallOptions ReadOptions() {
    const std::string mode = Word();
    CallOptions options{.mode = ReadMode::kLinearizable};
    if (mode == "leased") {
      options.mode = ReadMode::kLeased;
    } else if (mode == "serializable") {
      options.mode = ReadMode::kSerializable;
    } else if (Micros bound = 0; ParseDuration(mode + "ms", bound)) {
      options = {.mode = ReadMode::kBounded, .max_staleness = bound};
    }
    if (std::string revision = Word(); !revision.empty()) {
      options.metadata.emplace_back("coppice-min-revision", std::move(revision));
    }
    return options;
  }

  StatusOr<Json> Read(const std::string& verb, bool other) {
    etcdserverpb::RangeRequest request;
    request.set_key(Word());
    if (verb != "get") request.set_range_end(PrefixRange(request.key()).range_end());
    request.set_count_only(verb == "count");
    const CallOptions options =
        other ? CallOptions{.mode = ReadMode::kLinearizable} : ReadOptions();
    request.set_serializable(options.mode == ReadMode::kSerializable);
    const auto result = client_.Range(request, options);
    COPPICE_ASSIGN_OR_RETURN(Json out, RevisionOf(result));
    out["kvs"] = Json::object();
    for (const mvccpb::KeyValue& kv : result.reply.kvs()) out["kvs"][kv.key()] = kv.value();
    out["count"] = result.reply.count();
    out["served"] = result.served.consistency == "-" ? "" : result.served.consistency;
    Micros staleness = 0;
    out["staleness_ms"] =
        ParseDuration(result.served.staleness, staleness) ? Json(Milliseconds(staleness)) : Json();
    return out;
  }

  StatusOr<Json> Write(const std::string& verb) {
    if (verb == "del") {
      etcdserverpb::DeleteRangeRequest request;
      request.set_key(Word());
      return RevisionOf(client_.DeleteRange(request));
    }
    etcdserverpb::PutRequest request;
    request.set_key(Word());
    request.set_value(Word());
    request.set_lease(Number());
    return RevisionOf(client_.Put(request));
  }

  // Leases returns no header, so the revision is the session's.
  StatusOr<Json> OnLease(const std::string& verb) {
    Leases leases(client_);
    const std::int64_t number = Number();
    if (verb == "grant") {
      COPPICE_ASSIGN_OR_RETURN(const Lease lease, leases.Grant(number));
      return Json{{"lease", lease.id}};
    }
    COPPICE_RETURN_IF_ERROR(verb == "revoke" ? leases.Revoke(number)
                                             : leases.KeepAliveOnce(number).status());
    return Json{{"revision", client_.session().revision()}};
  }

  Json Stats() {
    const CacheStats stats = client_.cache_stats(prefix_);
    return {{"hits", stats.hits},   {"misses", stats.misses},
            {"lists", stats.lists}, {"age_ms", stats.age ? Json(Milliseconds(*stats.age)) : Json()},
            {"bytes", stats.bytes}, {"cache_error", std::string(MessageOf(stats.error))}};
  }

  const std::string prefix_;
  std::istringstream words_;
  std::mutex mutex_;
  Json changes_ = Json::array();  // protected by mutex_
  Client client_;
};

}  // namespace
}  // namespace coppice::client

int main(int argc, char** argv) {
  namespace client = coppice::client;
  if (argc != 5 && argc != 7) return 2;
  client::ClientOptions options{.endpoints = absl::StrSplit(argv[1], ','),
                                .prefer = client::Prefer::kInOrder,
                                .timeout = 2 * coppice::kSecond,
                                .caches = {{.prefix = argv[2],
                                            .max_age = std::stoll(argv[3]) * coppice::kMillisecond,
                                            .bytes_max = std::stoull(argv[4])}}};
  if (argc == 7) options.credentials = {.user = argv[5], .password = argv[6]};
  client::CacheShell shell(std::move(options));
  for (std::string line; std::getline(std::cin, line);) {
    const auto answer = shell.Run(line);
    const client::Json out =
        answer.ok() ? *answer : client::Json{{"error", answer.status().ToString()}};
    std::cout << out.dump(-1, ' ', true, client::Json::error_handler_t::replace) << std::endl;
  }
  return 0;
}
