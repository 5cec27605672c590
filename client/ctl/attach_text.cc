#include "client/ctl/attach_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>

#include "absl/strings/ascii.h"
#include "client/ctl/text.h"
#include "common/base/time.h"

namespace coppice::ctl {
namespace {

using AttachReply = coppice::AttachStatusResponse;

std::string MicrosText(Micros duration) {
  return GoDuration(std::clamp<Micros>(duration, 0, INT64_MAX / 1000) * 1000);
}

// Empty if `value` is.
std::string NamedLine(std::string_view name, std::string_view value) {
  return value.empty() ? "" : fmt::format("{}: {}\n", name, EscapeControls(value));
}

std::string PauseLine(const AttachReply& status) {
  if (status.cutover_pause_us() <= 0) return "";
  return NamedLine("Write pause", MicrosText(status.cutover_pause_us()));
}

std::string SourceText(const AttachReply& status) {
  std::string out = status.endpoint().empty() ? "not connected" : status.endpoint();
  if (!status.etcd_version().empty()) out += ", version " + status.etcd_version();
  if (status.etcd_cluster_id() != 0) {
    out += fmt::format(", cluster ID {:x}", status.etcd_cluster_id());
  }
  return out;
}

std::string CopyLines(const AttachReply& status) {
  const std::string etcd_revision =
      status.etcd_revision() > 0 ? std::to_string(status.etcd_revision()) : "unknown";
  const std::string hash =
      status.verified_revision() == 0
          ? "none yet"
          : fmt::format("{} at revision {}", status.verified_hash(), status.verified_revision());
  const std::string lag =
      status.mode() == AttachReply::DIVERGED ? "unknown" : MicrosText(status.lag_us());
  return NamedLine("etcd", SourceText(status)) + NamedLine("etcd revision", etcd_revision) +
         NamedLine("Copied revision", std::to_string(status.revision())) + NamedLine("Lag", lag) +
         NamedLine("Last verified hash", hash);
}

std::string MemberUseText(const coppice::EtcdMemberUse& use) {
  if (!use.error().empty()) return fmt::format("unknown ({})", use.error());
  return fmt::format("{} watcher{}, {} request{} in 2s", use.watchers(),
                     use.watchers() == 1 ? "" : "s", use.requests(),
                     use.requests() == 1 ? "" : "s");
}

std::string RemedyLine(const AttachReply& status) {
  if (status.mode() != AttachReply::DIVERGED) return "";
  return "Remedy: recreate this cluster with empty data directories\n";
}

// The failure `what`, with the server's reason if it gives one.
Failure ErrorWithCause(const std::string& what, const std::string& cause) {
  return Error(cause.empty() ? what : what + ": " + EscapeControls(cause));
}

}  // namespace

std::string AttachModeName(const AttachReply& status) {
  if (!AttachReply::Mode_IsValid(status.mode())) {
    return std::to_string(static_cast<int>(status.mode()));
  }
  return absl::AsciiStrToLower(AttachReply::Mode_Name(status.mode()));
}

std::string AttachStatusText(const AttachReply& status) {
  const bool attached = status.mode() != AttachReply::NONE && status.mode() != AttachReply::OWN;
  return NamedLine("Mode", AttachModeName(status)) + (attached ? CopyLines(status) : "") +
         PauseLine(status) + NamedLine("Activity", status.activity()) +
         NamedLine("Problem", status.problem()) + RemedyLine(status) +
         NamedLine("Last cutover error", status.cutover_error()) + DirectUseText(status);
}

std::string DirectUseText(const AttachReply& status) {
  std::string out;
  for (const coppice::EtcdMemberUse& use : status.direct_use()) {
    out += NamedLine("Direct use of " + EscapeControls(use.endpoint()), MemberUseText(use));
  }
  const auto surveyed = static_cast<std::uint32_t>(status.direct_use_size());
  if (surveyed > 0 && status.etcd_members() > surveyed) {
    out += fmt::format("Not surveyed: {} of etcd's {} members, which --attach-etcd does not list\n",
                       status.etcd_members() - surveyed, status.etcd_members());
  }
  return out;
}

bool CutoverPending(const AttachReply& status) {
  if (status.mode() == AttachReply::OWN || status.mode() == AttachReply::DIVERGED) return false;
  return status.cutover_running() || status.mode() == AttachReply::FENCING;
}

Outcome CheckCutoverCanStart(const AttachReply& status) {
  switch (status.mode()) {
    case AttachReply::FOLLOWING:
      return {};
    case AttachReply::NONE:
      return ErrorWithCause("the cluster is not attached to etcd", status.problem());
    case AttachReply::FENCING:
      return Error("a cutover is already running; see coppicectl attach status");
    default:
      return ErrorWithCause(
          "a cutover needs the mode following, but the mode is " + AttachModeName(status),
          status.problem());
  }
}

Outcome CheckNoDirectUse(const AttachReply& status) {
  for (const coppice::EtcdMemberUse& use : status.direct_use()) {
    if (use.watchers() <= 0 && use.requests() <= 0) continue;
    return Error(
        fmt::format("clients still use etcd directly ({}: {}), and could keep a lock that Coppice "
                    "gives to another. Move them to Coppice and stop any other attached cluster, "
                    "or add --force. Nothing has changed",
                    EscapeControls(use.endpoint()), MemberUseText(use)));
  }
  return {};
}

bool SurveyIsComplete(const AttachReply& status) {
  const auto& uses = status.direct_use();
  return !uses.empty() && static_cast<std::uint32_t>(uses.size()) >= status.etcd_members() &&
         std::all_of(uses.begin(), uses.end(), [](const auto& use) { return use.error().empty(); });
}

Outcome CheckCutoverCompleted(const AttachReply& status) {
  if (status.mode() == AttachReply::OWN) return {};
  if (status.mode() == AttachReply::DIVERGED) {
    return ErrorWithCause("the cutover failed, because the cluster has diverged from etcd",
                          status.problem());
  }
  Failure failure = ErrorWithCause(
      "the cutover did not complete, and the cluster is still attached to etcd",
      status.cutover_error().empty() ? "a leader change interrupted it" : status.cutover_error());
  if (!status.problem().empty())
    failure.message += "\nProblem: " + EscapeControls(status.problem());
  return failure;
}

std::string AfterCutoverText(const AttachReply& status) {
  return PauseLine(status) +
         "Stop etcd now: it still answers reads and keep-alives, with stale data.\n"
         "You may remove the voters' --attach-* flags.\n";
}

}  // namespace coppice::ctl
