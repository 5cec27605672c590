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

bool HasDowngrade(const Facts& facts, MinorVersion target) {
  return facts.version->downgrade == target || facts.version->HasVoterAt(target, *facts.members);
}

}  // namespace

void DowngradeService::Register(MethodTable& table) {
  table.Add<&DowngradeService::Downgrade>(api::Method::kDowngrade, *this, Runs::kAtLeader);
}

StatusOr<DowngradeService::Action> DowngradeService::Parse(const api::Request& request) {
  pb::DowngradeRequest parsed;
  COPPICE_RETURN_IF_ERROR(api::ParseMessage(request.bytes, parsed));
  if (!pb::DowngradeRequest::DowngradeAction_IsValid(parsed.action())) {
    return MakeStatus(StatusCode::kUnknown, "etcdserver: unknown method");
  }
  if (parsed.action() == pb::DowngradeRequest::CANCEL) return Action{0, true};
  COPPICE_ASSIGN_OR_RETURN(const MinorVersion target, ParseDowngradeTarget(parsed.version()));
  return Action{target, parsed.action() != pb::DowngradeRequest::VALIDATE};
}

void DowngradeService::Downgrade(const api::Request& request, const Action& action,
                                 std::unique_ptr<api::Replier> replier) {
  Question decide = [this, action](const mvcc::ReadView&, std::unique_ptr<api::Replier> to,
                                   const api::Served&) { Decide(action, std::move(to)); };
  state_.AfterRound(request, std::move(decide), std::move(replier));
}

void DowngradeService::Decide(Action action, std::unique_ptr<api::Replier> replier) {
  const MinorVersion target = action.target;
  const replica::ClusterVersion& version = *state_.facts()->version;
  if (const Status allowed = CheckStorageAllows(version, target); !allowed.ok()) {
    return replier->Fail(allowed);
  }
  if (state_.core().waiting<SetDowngrade>() > 0 || (target != 0 && version.downgrade != 0)) {
    return replier->Fail(api::ToStatus(api::EtcdError::kDowngradeInProcess));
  }
  if (!action.change) return Finish(target, *replier);
  api::Request wait;
  wait.deadline = loop_.now() + kDowngradeTimeout;
  state_.core().CallUntil(
      SetDowngrade{target}, wait, std::move(replier),
      [this, target] {
        return HasDowngrade(*state_.facts(), target) || !state_.facts()->is_leader;
      },
      [this, target](api::Replier& to) {
        if (HasDowngrade(*state_.facts(), target)) return Finish(target, to);
        to.Fail(api::ToStatus(api::EtcdError::kLeaderChanged));
      });
}

void DowngradeService::Finish(MinorVersion target, api::Replier& replier) {
  const Facts& facts = *state_.facts();
  // A request that uses a new feature may have reached the log first.
  const Status allowed = CheckStorageAllows(*facts.version, target);
  if (!allowed.ok()) return replier.Fail(allowed);
  etcdserverpb::DowngradeResponse response;
  FillHeader(facts, state_.view(), *response.mutable_header());
  response.set_version(VersionName(facts.version->Current()));
  Reply(replier, response, ServedBy(facts));
}

}  // namespace coppice::node
