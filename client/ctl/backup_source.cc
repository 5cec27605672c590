#include "client/ctl/backup_source.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <system_error>
#include <utility>

#include "client/ctl/backup_file.h"

namespace coppice::ctl {
namespace {

// A long --command-timeout is meant for the download.
constexpr Micros kSourceCheckMax = 5 * kSecond;

void PrepareCheck(const BackupSource& source, const Options& options, grpc::ClientContext& call) {
  if (!source.token.empty()) call.AddMetadata(std::string(client::kTokenKey), source.token);
  call.set_deadline(std::chrono::system_clock::now() +
                    std::chrono::microseconds(std::min(options.command_timeout, kSourceCheckMax)));
}

// It uses the backup's own connection, because a load balancer may send another one elsewhere.
void CheckCurrent(BackupSource& source, const Options& options) {
  grpc::ClientContext call;
  PrepareCheck(source, options, call);
  call.AddMetadata("coppice-consistency", "linearizable");
  etcdserverpb::RangeRequest request;
  request.set_key("health");
  request.set_count_only(true);
  etcdserverpb::RangeResponse reply;
  const grpc::Status read = source.stubs->kv->Range(&call, request, &reply);
  source.current = MakeStatus(static_cast<StatusCode>(read.error_code()), read.error_message());
  source.revision = reply.header().revision();
}

// Returns 0 if the node does not say.
Revision AppliedRevision(const BackupSource& source, const Options& options) {
  grpc::ClientContext call;
  PrepareCheck(source, options, call);
  etcdserverpb::StatusResponse reply;
  return source.stubs->maintenance->Status(&call, {}, &reply).ok() ? reply.header().revision() : 0;
}

}  // namespace

Outcome ChooseBackupSource(Context& context, BackupSource& chosen) {
  Outcome login_failure;
  Revision highest = -1;
  for (const std::string& endpoint : context.session.endpoints()) {
    BackupSource source;
    source.stubs = std::make_unique<Stubs>(endpoint, context.options.tls);
    if (!source.stubs->Connected(context.options.dial_timeout)) continue;
    client::Client client(context.session.OptionsFor({endpoint}));
    const auto login = client.LogIn();
    if (!login.ok()) {
      login_failure = context.session.ReportLogin(
          login, "stop the node and run `coppicectl snapshot save --data-dir=DIR FILE`");
      if (absl::IsInvalidArgument(login.status)) break;  // The password is wrong everywhere.
      continue;
    }
    source.token = login.reply;
    CheckCurrent(source, context.options);
    if (source.current.ok()) {
      chosen = std::move(source);
      return {};
    }
    if (const Revision revision = AppliedRevision(source, context.options); revision > highest) {
      highest = revision;
      chosen = std::move(source);
    }
  }
  if (chosen.stubs != nullptr) return {};
  return login_failure ? login_failure : context.session.Unreachable();
}

Status RequireCurrent(const BackupSource& source) {
  const Status& cause = source.current;
  // The backup itself would be refused for the same reason, so the flag is no remedy.
  const bool denied = absl::IsPermissionDenied(cause) || absl::IsUnauthenticated(cause) ||
                      absl::IsInvalidArgument(cause);
  if (cause.ok() || denied) return cause;
  return MakeStatus(
      cause.code(),
      fmt::format("not saved, because {} could not confirm that it is up to date: {}. If the "
                  "cluster has a quorum, try again or use another endpoint. Otherwise, add "
                  "--allow-unconfirmed to save a backup that may lack acknowledged writes",
                  source.stubs->endpoint, Explain(cause)));
}

void CompareWithDownload(const std::string& download, BackupSource& source) {
  if (!source.current.ok()) return;
  // The checksum has been verified. A format that is too new to read is still worth saving.
  const auto point = BackupPointOf(download, backup::EtcdReader::Hash::kIgnored);
  if (!point.ok() || point->revision >= source.revision) return;
  source.current = MakeStatus(StatusCode::kUnavailable,
                              fmt::format("it sent revision {}, but the cluster has reached {}",
                                          point->revision, source.revision));
}

Status CheckReplaceable(const std::string& path, const std::string& download) {
  if (std::error_code ignored; !std::filesystem::is_regular_file(path, ignored)) return OkStatus();
  const auto held = BackupPointOf(path, backup::EtcdReader::Hash::kIgnored);
  if (absl::IsDataLoss(held.status())) return OkStatus();  // such as an empty file from mktemp
  const auto fetched = BackupPointOf(download, backup::EtcdReader::Hash::kIgnored);
  std::string why;
  if (!held.ok() || !fetched.ok()) {
    why = fmt::format("cannot be compared with this file ({})",
                      MessageOf(held.ok() ? fetched.status() : held.status()));
  } else if (backup::JudgeSuccession(*held, *fetched) == backup::Succession::kContinues) {
    return OkStatus();
  } else {
    why = fmt::format("has revision {}, and does not continue this file, which has revision {}",
                      fetched->revision, held->revision);
  }
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      fmt::format("not replaced, because the unconfirmed backup {}. Save it under another name",
                  why));
}

}  // namespace coppice::ctl
