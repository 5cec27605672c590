#include "client/ctl/backup_source.h"

#include <algorithm>
#include <chrono>
#include <utility>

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
Status CheckCurrent(const BackupSource& source, const Options& options) {
  grpc::ClientContext call;
  PrepareCheck(source, options, call);
  call.AddMetadata("coppice-consistency", "linearizable");
  etcdserverpb::RangeRequest request;
  request.set_key("health");
  request.set_count_only(true);
  etcdserverpb::RangeResponse reply;
  const grpc::Status read = source.stubs->kv->Range(&call, request, &reply);
  return MakeStatus(static_cast<StatusCode>(read.error_code()), read.error_message());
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
    source.current = CheckCurrent(source, context.options);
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

}  // namespace coppice::ctl
