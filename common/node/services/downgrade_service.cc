#include "common/node/services/downgrade_service.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_split.h>
#include <fmt/format.h>

#include <string>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/wire/parse.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

constexpr Micros kDowngradeTimeout = 5 * kSecond;

// As in etcd, the target is MAJOR.MINOR[.PATCH]. It must be the previous release.
StatusOr<MinorVersion> ParseDowngradeTarget(const std::string& text) {
  const std::vector<std::string> parts = absl::StrSplit(text, absl::MaxSplits('.', 2));
  unsigned numbers[3] = {};
  for (std::size_t i = 0; i < parts.size(); ++i) {
    if (parts.size() < 2 || !absl::SimpleAtoi(parts[i], &numbers[i])) {
      return api::ToStatus(api::EtcdError::kWrongDowngradeVersionFormat);
    }
  }
  if (numbers[0] == 0 && numbers[1] == kPreviousVersion) return kPreviousVersion;
  return api::ToStatus(api::EtcdError::kInvalidDowngradeTargetVersion);
}

Status CheckStorageAllows(const replica::ClusterVersion& version, MinorVersion target) {
  if (target == 0 || version.storage <= target) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("cannot downgrade to {}: the cluster has used a feature of version "
                                "{}; restore a backup with the older release instead",
                                VersionName(target), VersionName(version.storage)));
}

}  // namespace

void DowngradeService::Register(MethodTable& table) {
  table.Add<&DowngradeService::Downgrade>(api::Method::kDowngrade, *this);
}

void DowngradeService::Downgrade(const api::Request& request,
                                 std::unique_ptr<api::Replier> replier) {
  using Message = etcdserverpb::DowngradeRequest;
  Message parsed;
  if (const Status status = api::ParseMessage(request.bytes, parsed); !status.ok()) {
    return replier->Fail(status);
  }
  if (!Message::DowngradeAction_IsValid(parsed.action())) {
    return replier->Fail(MakeStatus(StatusCode::kUnknown, "etcdserver: unknown method"));
  }
  StatusOr<MinorVersion> target = MinorVersion{0};
  if (parsed.action() != Message::CANCEL) target = ParseDowngradeTarget(parsed.version());
  if (!target.ok()) return replier->Fail(target.status());
  if (!state_.facts()->is_leader) return state_.Forward(request, std::move(replier));
  Question decide = [this, target = *target, change = parsed.action() != Message::VALIDATE](
                        const mvcc::ReadView&, std::unique_ptr<api::Replier> to,
                        const api::Served&) { Decide(target, change, std::move(to)); };
  api::Request linearizable = request;
  linearizable.consistency.mode = ReadMode::kLinearizable;
  state_.Read(linearizable, std::move(decide), std::move(replier));
}

void DowngradeService::Decide(MinorVersion target, bool change,
                              std::unique_ptr<api::Replier> replier) {
  const replica::ClusterVersion& version = *state_.facts()->version;
  if (const Status allowed = CheckStorageAllows(version, target); !allowed.ok()) {
    return replier->Fail(allowed);
  }
  if (waiting_ != nullptr || (target != 0 && version.downgrade != 0)) {
    return replier->Fail(api::ToStatus(api::EtcdError::kDowngradeInProcess));
  }
  if (!change) return Succeed(*replier);
  waiting_ = std::move(replier);
  target_ = target;
  deadline_ = turns_.loop().now() + kDowngradeTimeout;
  core_.SetDowngrade(target);
  turns_.Now();
}

void DowngradeService::OnTurn(Time now) {
  if (waiting_ == nullptr) return;
  const Facts& facts = *state_.facts();
  const replica::ClusterVersion& version = *facts.version;
  const bool done = version.downgrade == target_ || version.HasVoterAt(target_, *facts.members);
  if (!done && facts.is_leader && now < deadline_) return turns_.At(deadline_);
  const std::unique_ptr<api::Replier> replier = std::move(waiting_);
  if (!done) {
    return replier->Fail(
        api::ToStatus(facts.is_leader ? api::EtcdError::kTimeout : api::EtcdError::kLeaderChanged));
  }
  // A request that uses a new feature may have reached the log first.
  const Status allowed = CheckStorageAllows(version, target_);
  allowed.ok() ? Succeed(*replier) : replier->Fail(allowed);
}

void DowngradeService::Succeed(api::Replier& replier) {
  const Facts& facts = *state_.facts();
  etcdserverpb::DowngradeResponse response;
  FillHeader(facts, state_.view(), *response.mutable_header());
  response.set_version(VersionName(facts.version->Current()));
  Reply(replier, response, ServedBy(facts));
}

}  // namespace coppice::node
