#include "proxy/grpc_proxy/resolver_entry.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/base/printable.h"

namespace coppice::proxy {
namespace {

constexpr Micros kResolverCallTimeout = 5 * kSecond;

// grpc-proxy builds its member list from Metadata, and expects a string that holds JSON.
std::string EndpointJson(const ResolverEntry::Options& options) {
  const auto dump = [](const nlohmann::ordered_json& json) {
    return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  };
  const std::string metadata = dump({{"name", options.name}});
  return dump({{"Op", 0}, {"Addr", options.address}, {"Metadata", metadata}});
}

}  // namespace

ResolverEntry::ResolverEntry(io::Loop& loop, api::Node& node, Options options)
    : loop_(loop),
      node_(node),
      options_(std::move(options)),
      key_(options_.prefix + "/" + options_.address) {
  ArmTimer();
}

ResolverEntry::~ResolverEntry() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

void ResolverEntry::Stop() {
  lease_.Stop(loop_.now());
  ArmTimer();
}

void ResolverEntry::WhenStopped(std::function<void()> done) {
  on_stopped_ = std::move(done);
  ArmTimer();
}

void ResolverEntry::Send(ResolverLease::Call call) {
  using Call = ResolverLease::Call;
  const auto id = static_cast<std::uint64_t>(lease_.id());
  api::Request request;
  request.principal = api::kClusterPrincipal;
  request.deadline = loop_.now() + kResolverCallTimeout;
  std::string bytes;
  switch (call) {
    case Call::kGrant:
      request.method = api::Method::kLeaseGrant;
      PutIntField(bytes, 1, static_cast<std::uint64_t>(options_.ttl_s));
      break;
    case Call::kPut:
      request.method = api::Method::kPut;
      PutBytesField(bytes, 1, key_);
      PutBytesField(bytes, 2, EndpointJson(options_));
      PutIntField(bytes, 3, id);
      break;
    case Call::kRenew:
    case Call::kRevoke:
      request.method =
          call == Call::kRenew ? api::Method::kLeaseKeepAlive : api::Method::kLeaseRevoke;
      PutIntField(bytes, 1, id);
      break;
  }
  api::MakeOwnRequest(node_, request, std::move(bytes), *this);
}

void ResolverEntry::OnAnswer(const Status& status, std::string_view response) {
  // The responses to a grant and a keep-alive both have the ID in field 2 and the TTL in field 3.
  const ResolverLease::Answer answer{status, static_cast<std::int64_t>(VarintFieldOf(response, 2)),
                                     static_cast<std::int64_t>(VarintFieldOf(response, 3))};
  switch (lease_.OnAnswer(loop_.now(), answer)) {
    case ResolverLease::Event::kRegistered:
      COPPICE_LOG(kInfo, "registered for the naming resolver as {}", Printable(key_));
      break;
    case ResolverLease::Event::kLost:
      COPPICE_LOG(kWarn, "the lease of {} has ended; registering again", Printable(key_));
      break;
    case ResolverLease::Event::kFailed:
      if (status == last_failure_) break;
      COPPICE_LOG(kWarn, "cannot register or renew {}: {}; retrying", Printable(key_),
                  MessageOf(status));
      break;
    case ResolverLease::Event::kNone:
      break;
  }
  last_failure_ = status;
  ArmTimer();
}

void ResolverEntry::OnTimer() {
  timer_ = 0;
  if (lease_.Stopped(loop_.now())) {
    if (on_stopped_) std::exchange(on_stopped_, nullptr)();
    return;
  }
  if (const auto call = lease_.Take(loop_.now())) Send(*call);
  ArmTimer();
}

void ResolverEntry::ArmTimer() {
  if (timer_ != 0) loop_.Cancel(std::exchange(timer_, 0));
  const Time due = lease_.NextDeadline();
  if (due != kNever) timer_ = loop_.RunAt(std::max(due, loop_.now()), [this] { OnTimer(); });
}

}  // namespace coppice::proxy
