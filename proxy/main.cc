#include <csignal>

#include "common/base/log.h"
#include "common/process/allocator.h"
#include "common/process/listen_check.h"
#include "common/process/logging.h"
#include "common/process/memory_limit_watch.h"
#include "common/process/posix_host.h"
#include "common/process/signals.h"
#include "common/process/upstream_check.h"
#include "proxy/flags.h"
#include "proxy/proxy.h"

int main(int argc, char** argv) {
  using namespace coppice;
  process::ExitOnStopSignals();
  std::signal(SIGHUP, SIG_IGN);  // systemd would take it for a clean exit, and not restart
  process::UseHugePages();
  proxy::ProxyOptions options;
  if (const auto code = proxy::ParseFlags(argc, argv, options)) return *code;
  process::KeepResidentBelow(options.flags.memory.flags.limit);
  process::BeginLog(options.flags);
  process::MemoryLimitWatch memory_watch(options.flags, NodeRole::kProxy,
                                         process::KeepResidentBelow);
  process::ChooseIpStacks(options.flags, {});
  if (!process::DiscoverUpstreams(options.flags, options.srv, options.upstreams,
                                  options.look_again)) {
    return 0;
  }
  process::PosixHost host(options.flags.hang_timeout, process::TakeArena);
  process::PlanArenas(host.ThreadsFor(options.flags.threads));
  const process::UpstreamCheck upstream_check(options.flags, NodeRole::kProxy, options.upstreams);
  auto end = proxy::Proxy::End::kReplaced;
  links::Replacement follow;
  while (end == proxy::Proxy::End::kReplaced) {
    proxy::Proxy proxy(options, host, follow);
    Status status = process::CheckListening(options.flags, {});
    if (status.ok()) status = proxy.ListenForClients();
    if (!status.ok()) {
      COPPICE_LOG(kError, "cannot start: {}", MessageOf(status));
      return 1;
    }
    end = proxy.Run();
    follow = proxy.replacement();
    for (const auto& [name, port] : follow.addresses) {
      options.upstreams.push_back({name, port, options.upstreams.front().tls});
    }
  }
  COPPICE_LOG(kInfo, "stopped");
  return 0;
}
