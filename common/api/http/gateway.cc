#include "common/api/http/gateway.h"

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>
#include <google/protobuf/util/json_util.h>
#include <google/protobuf/util/type_resolver_util.h>

#include <algorithm>
#include <map>
#include <mutex>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/api/schema.h"
#include "common/base/check.h"
#include "common/rpc/http/http1_parser.h"
#include "common/rpc/http/json_splitter.h"

namespace coppice::api {
namespace {

namespace pb = google::protobuf;

constexpr std::size_t kLarge = 64U << 10;  // of a message: about a millisecond
constexpr char kTypeUrl[] = "type.googleapis.com";

// Below /v3, as etcd's .proto files have them. Methods without a path of their own are not here.
constexpr std::pair<std::string_view, std::string_view> kPaths[] = {
    {"/kv/range", "/etcdserverpb.KV/Range"},
    {"/kv/put", "/etcdserverpb.KV/Put"},
    {"/kv/deleterange", "/etcdserverpb.KV/DeleteRange"},
    {"/kv/txn", "/etcdserverpb.KV/Txn"},
    {"/kv/compaction", "/etcdserverpb.KV/Compact"},
    {"/watch", "/etcdserverpb.Watch/Watch"},
    {"/lease/grant", "/etcdserverpb.Lease/LeaseGrant"},
    {"/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"},
    {"/kv/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"},
    {"/lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive"},
    {"/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"},
    {"/kv/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"},
    {"/lease/leases", "/etcdserverpb.Lease/LeaseLeases"},
    {"/kv/lease/leases", "/etcdserverpb.Lease/LeaseLeases"},
    {"/cluster/member/add", "/etcdserverpb.Cluster/MemberAdd"},
    {"/cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove"},
    {"/cluster/member/update", "/etcdserverpb.Cluster/MemberUpdate"},
    {"/cluster/member/list", "/etcdserverpb.Cluster/MemberList"},
    {"/cluster/member/promote", "/etcdserverpb.Cluster/MemberPromote"},
    {"/maintenance/alarm", "/etcdserverpb.Maintenance/Alarm"},
    {"/maintenance/status", "/etcdserverpb.Maintenance/Status"},
    {"/maintenance/defragment", "/etcdserverpb.Maintenance/Defragment"},
    {"/maintenance/hash", "/etcdserverpb.Maintenance/Hash"},
    {"/maintenance/hashkv", "/etcdserverpb.Maintenance/HashKV"},
    {"/maintenance/snapshot", "/etcdserverpb.Maintenance/Snapshot"},
    {"/maintenance/transfer-leadership", "/etcdserverpb.Maintenance/MoveLeader"},
    {"/maintenance/downgrade", "/etcdserverpb.Maintenance/Downgrade"},
    {"/auth/enable", "/etcdserverpb.Auth/AuthEnable"},
    {"/auth/disable", "/etcdserverpb.Auth/AuthDisable"},
    {"/auth/status", "/etcdserverpb.Auth/AuthStatus"},
    {"/auth/authenticate", "/etcdserverpb.Auth/Authenticate"},
    {"/auth/user/add", "/etcdserverpb.Auth/UserAdd"},
    {"/auth/user/get", "/etcdserverpb.Auth/UserGet"},
    {"/auth/user/list", "/etcdserverpb.Auth/UserList"},
    {"/auth/user/delete", "/etcdserverpb.Auth/UserDelete"},
    {"/auth/user/changepw", "/etcdserverpb.Auth/UserChangePassword"},
    {"/auth/user/grant", "/etcdserverpb.Auth/UserGrantRole"},
    {"/auth/user/revoke", "/etcdserverpb.Auth/UserRevokeRole"},
    {"/auth/role/add", "/etcdserverpb.Auth/RoleAdd"},
    {"/auth/role/get", "/etcdserverpb.Auth/RoleGet"},
    {"/auth/role/list", "/etcdserverpb.Auth/RoleList"},
    {"/auth/role/delete", "/etcdserverpb.Auth/RoleDelete"},
    {"/auth/role/grant", "/etcdserverpb.Auth/RoleGrantPermission"},
    {"/auth/role/revoke", "/etcdserverpb.Auth/RoleRevokePermission"},
    {"/lock/lock", "/v3lockpb.Lock/Lock"},
    {"/lock/unlock", "/v3lockpb.Lock/Unlock"},
    {"/election/campaign", "/v3electionpb.Election/Campaign"},
    {"/election/proclaim", "/v3electionpb.Election/Proclaim"},
    {"/election/leader", "/v3electionpb.Election/Leader"},
    {"/election/observe", "/v3electionpb.Election/Observe"},
    {"/election/resign", "/v3electionpb.Election/Resign"},
};

constexpr std::size_t kMessagesMax = 1000;  // in one request

// The JSON values that stand one behind another, up to one more than may be. What is no object is
// left to the parser to refuse.
std::vector<std::string_view> Split(std::string_view text) {
  std::vector<std::string_view> values;
  rpc::JsonSplitter splitter;
  while (!text.empty() && values.size() <= kMessagesMax) {
    std::string_view value = splitter.Next(text);
    if (value.empty()) value = std::exchange(text, {});
    if (!value.empty()) values.push_back(value);
  }
  return values;
}

// Protobuf 22 replaced its own status type with Abseil's.
using ResolverStatus =
    decltype(std::declval<pb::util::TypeResolver&>().ResolveEnumType({}, nullptr));

// Remembers what protobuf's own resolver makes anew for each message: that took longer than all the
// rest of a translation. Thread: any.
class Remembering final : public pb::util::TypeResolver {
 public:
  ResolverStatus ResolveMessageType(const std::string& url, pb::Type* type) override {
    return Resolve(url, types_, *type,
                   [this, &url](pb::Type& made) { return made_->ResolveMessageType(url, &made); });
  }
  ResolverStatus ResolveEnumType(const std::string& url, pb::Enum* type) override {
    return Resolve(url, enums_, *type,
                   [this, &url](pb::Enum& made) { return made_->ResolveEnumType(url, &made); });
  }

 private:
  template <typename T, typename Make>
  ResolverStatus Resolve(const std::string& url, std::map<std::string, T>& known, T& out,
                         const Make& make) {
    const std::lock_guard<std::mutex> lock(mutex_);
    const auto [found, is_new] = known.try_emplace(url);
    if (is_new) {
      const ResolverStatus status = make(found->second);
      if (!status.ok()) {
        known.erase(found);
        return status;
      }
    }
    out = found->second;
    return {};
  }

  const std::unique_ptr<pb::util::TypeResolver> made_{
      pb::util::NewTypeResolverForDescriptorPool(kTypeUrl, &Schema())};
  std::mutex mutex_;
  std::map<std::string, pb::Type> types_;
  std::map<std::string, pb::Enum> enums_;
};

}  // namespace

// Translates messages by their names. Thread: any.
class Gateway::Types {
 public:
  // `path`: "/etcdserverpb.KV/Range".
  const pb::MethodDescriptor& Find(std::string_view path) const {
    std::string name(path.substr(1));
    std::replace(name.begin(), name.end(), '/', '.');
    const pb::MethodDescriptor* const method = Schema().FindMethodByName(name);
    COPPICE_CHECK(method != nullptr, "every path has its method");
    return *method;
  }

  Status Read(const pb::Descriptor& type, std::string_view json, std::string& out) const {
    pb::util::JsonParseOptions options;
    options.ignore_unknown_fields = true;
    const auto status = pb::util::JsonToBinaryString(resolver_.get(), Url(type),
                                                     {json.data(), json.size()}, &out, options);
    if (status.ok()) return OkStatus();
    const auto message = status.message();
    return MakeStatus(StatusCode::kInvalidArgument, std::string(message.data(), message.size()));
  }

  Status Write(const pb::Descriptor& type, const std::string& message, std::string& json) const {
    pb::util::JsonPrintOptions options;
    options.preserve_proto_field_names = true;
    const auto status =
        pb::util::BinaryToJsonString(resolver_.get(), Url(type), message, &json, options);
    if (status.ok()) return OkStatus();
    return MakeStatus(StatusCode::kInternal, "the answer cannot be written as JSON");
  }

 private:
  static std::string Url(const pb::Descriptor& type) {
    return fmt::format("{}/{}", kTypeUrl, type.full_name());
  }

  const std::unique_ptr<pb::util::TypeResolver> resolver_ = std::make_unique<Remembering>();
};

Gateway::Gateway(Beside beside) : beside_(std::move(beside)) {}
Gateway::~Gateway() = default;

const std::shared_ptr<const Gateway::Types>& Gateway::types() {
  if (types_ == nullptr) types_ = std::make_shared<const Types>();
  return types_;
}

std::string Gateway::MethodOf(std::string_view path) {
  for (const std::string_view version : {"/v3/", "/v3beta/", "/v3alpha/"}) {
    if (!path.starts_with(version)) continue;
    path.remove_prefix(version.size() - 1);
    for (const auto& [below, method] : kPaths) {
      if (path == below) return std::string(method);
    }
  }
  return {};
}

Status Gateway::ReadBody(const std::string& method, std::string_view body, bool streams,
                         std::vector<std::string>& messages) {
  const pb::Descriptor& type = *types()->Find(method).input_type();
  if (!streams) {
    std::string& message = messages.emplace_back();
    if (body.find_first_not_of(" \t\r\n") == std::string_view::npos) return OkStatus();
    Status status = types()->Read(type, body, message);
    if (status.ok()) return status;
    // etcd ignores what follows the first object, such as the NUL of a C string.
    const std::string_view first = rpc::JsonSplitter().Next(body);
    if (first.empty() || body.empty()) return status;
    message.clear();
    return types()->Read(type, first, message);
  }
  const std::vector<std::string_view> values = Split(body);
  if (values.size() > kMessagesMax) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("a request has {} messages at most", kMessagesMax));
  }
  for (const std::string_view value : values) {
    COPPICE_RETURN_IF_ERROR(types()->Read(type, value, messages.emplace_back()));
  }
  return OkStatus();
}

void Gateway::Write(const std::string& method, std::string message, Done done) {
  struct Job {
    std::shared_ptr<const Types> types;
    const pb::MethodDescriptor& method;
    std::string message;
    std::string text{};
    Status status{};

    void Work() {
      std::string json;
      status = types->Write(*method.output_type(), std::exchange(message, {}), json);
      text = method.server_streaming() ? "{\"result\":" + json + "}" : std::move(json);
    }
  };
  const auto job = std::make_shared<Job>(Job{types(), types()->Find(method), std::move(message)});
  if (beside_ == nullptr || job->message.size() < kLarge) {
    job->Work();
    return done(job->status, std::move(job->text));
  }
  beside_([job] { job->Work(); },
          [job, done = std::move(done)] { done(job->status, std::move(job->text)); });
}

int Gateway::HttpStatusOf(StatusCode code) {
  switch (code) {
    case StatusCode::kOk:
      return 200;
    case StatusCode::kInvalidArgument:
    case StatusCode::kFailedPrecondition:
    case StatusCode::kOutOfRange:
      return 400;
    case StatusCode::kUnauthenticated:
      return 401;
    case StatusCode::kPermissionDenied:
      return 403;
    case StatusCode::kNotFound:
      return 404;
    case StatusCode::kAlreadyExists:
    case StatusCode::kAborted:
      return 409;
    case StatusCode::kResourceExhausted:
      return 429;
    case StatusCode::kCancelled:
      return 499;
    case StatusCode::kUnimplemented:
      return 501;
    case StatusCode::kUnavailable:
      return 503;
    case StatusCode::kDeadlineExceeded:
      return 504;
    default:
      return 500;
  }
}

std::string Gateway::ErrorText(const Status& status, bool in_stream) {
  using Json = nlohmann::ordered_json;
  const std::string message(MessageOf(status));
  const int code = static_cast<int>(status.code());
  Json error = {{"error", message}, {"code", code}, {"message", message}};
  if (in_stream) {
    error = {{"error",
              {{"code", code},
               {"grpc_code", code},
               {"http_code", HttpStatusOf(status.code())},
               {"http_status", rpc::ReasonPhrase(HttpStatusOf(status.code()))},
               {"message", message}}}};
  }
  return error.dump(-1, ' ', false, Json::error_handler_t::replace);
}

}  // namespace coppice::api
