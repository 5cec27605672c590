#include "common/process/posix_host.h"

#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <utility>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/base/thread.h"
#include "common/io/cpus.h"
#include "common/io/net/resolver.h"
#include "common/io/thread_id.h"
#include "common/io/transport/asio_transport.h"
#include "common/process/log_writers.h"
#include "common/process/logging.h"
#include "common/process/thread_worker.h"

namespace coppice::process {
namespace {

// One may be busy with a snapshot for minutes.
constexpr int kStandbyThreads = 2;

class BackgroundThread final : public Host::Background {
 public:
  BackgroundThread(std::function<void()> work, std::shared_ptr<io::LoopWatch> watch)
      : thread_([work = std::move(work), watch = std::move(watch)] {
          watch->SetThread(io::ThreadId());
          watch->Begin();
          work();
          watch->End();
          watch->SetThread(0);
        }) {}

 private:
  Thread thread_;
};

void PrepareStandbyThread() {
  prctl(PR_SET_NAME, "standby");
}

}  // namespace

PosixHost::PosixHost(Micros hang_timeout, void (*on_loop_start)())
    : Host(io::UsableCpus()),
      on_loop_start_(on_loop_start),
      hangs_({.timeout = hang_timeout, .engine_prefix = "rocksdb:", .log = &LogWithoutAllocating}),
      standby_(kStandbyThreads, PrepareStandbyThread) {
  io::Resolver::System().StartStandbyThread();
  rlimit files{};
  if (getrlimit(RLIMIT_NOFILE, &files) != 0 || files.rlim_cur == files.rlim_max) return;
  const rlim_t before = std::exchange(files.rlim_cur, files.rlim_max);
  if (setrlimit(RLIMIT_NOFILE, &files) != 0) {
    COPPICE_LOG(kWarn, "cannot raise the limit of open files from {} to the hard one, {}", before,
                files.rlim_max);
  }
}

std::size_t PosixHost::ClientsMax(bool has_store) {
  rlimit files{};
  if (getrlimit(RLIMIT_NOFILE, &files) != 0 || files.rlim_cur == RLIM_INFINITY) return SIZE_MAX;
  return ClientsOf(files.rlim_cur, has_store);
}

std::size_t ClientsOf(std::size_t files_max, bool has_store) {
  // A proxy needs some for voters, learners and its loops; a store has files as it has data.
  constexpr std::size_t kReserveMin = 64;
  constexpr std::size_t kClientsMin = 8;
  const std::size_t reserve = has_store ? std::clamp<std::size_t>(files_max / 2, kReserveMin, 4096)
                                        : std::clamp<std::size_t>(files_max / 8, kReserveMin, 512);
  return std::max(kClientsMin, files_max - std::min(files_max, reserve));
}

std::uint64_t PosixHost::RandomId() {
  std::uint64_t id = 0;
  while (id == 0) COPPICE_CHECK(getrandom(&id, sizeof id, 0) == sizeof id);
  return id;
}

int PosixHost::ThreadsFor(int threads) {
  if (threads > 0) return threads;
  const int cpus = io::UsableCpus();
  return cpus <= 2 ? 1 : std::min(cpus, kThreadsMax);
}

std::unique_ptr<io::Loop> PosixHost::MakeLoop(const std::string& name) {
  auto loop = std::make_unique<io::Loop>(name);
  watchdog_.Watch(name, loop->watch());
  hangs_.Watch(name, io::ThreadKind::kLoop, loop->watch());
  if (on_loop_start_ != nullptr) loop->Post(on_loop_start_);
  return loop;
}

std::unique_ptr<io::Transport> PosixHost::MakeTransport(io::Loop& loop,
                                                        const io::TransportOptions& options,
                                                        io::Accept accept) {
  return std::make_unique<io::AsioTransport>(loop, options, std::move(accept));
}

std::unique_ptr<io::Listener> PosixHost::MakeListener(io::Loop& loop,
                                                      const io::TransportOptions& options,
                                                      io::Listener::Choose choose) {
  return std::make_unique<io::PeerListener>(loop, options, std::move(choose));
}

std::shared_ptr<io::LoopWatch> PosixHost::WatchWorker(const std::string& name, Urgency urgency) {
  auto watch = std::make_shared<io::LoopWatch>();
  if (urgency == Urgency::kNobodyWaits) return watch;
  const bool urgent = urgency == Urgency::kAllWait;
  hangs_.Watch(name, urgent ? io::ThreadKind::kUrgentWorker : io::ThreadKind::kBackgroundWorker,
               watch);
  return watch;
}

std::unique_ptr<Host::Background> PosixHost::Run(std::function<void()> work) {
  return std::make_unique<BackgroundThread>(std::move(work),
                                            WatchWorker("flush", Urgency::kOneWaits));
}

std::unique_ptr<Host::Worker> PosixHost::MakeWorker(io::Loop& loop, const std::string& name,
                                                    Urgency urgency) {
  ThreadWorker::Probes probes{WatchWorker(name, urgency), worker_times_.Add(name)};
  return std::make_unique<ThreadWorker>(loop, name, urgency, std::move(probes), standby_);
}

// To systemd, for units of Type=notify, as sd_notify(3) describes.
void PosixHost::SayReady() {
  const char* const path = std::getenv("NOTIFY_SOCKET");
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path == nullptr || std::strlen(path) >= sizeof address.sun_path) return;
  std::strcpy(address.sun_path, path);
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + std::strlen(path));
  if (address.sun_path[0] == '@') address.sun_path[0] = 0;  // an abstract one
  const int socket = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  constexpr std::string_view kReady = "READY=1";
  const bool told = socket >= 0 && sendto(socket, kReady.data(), kReady.size(), MSG_NOSIGNAL,
                                          reinterpret_cast<sockaddr*>(&address), size) >= 0;
  if (!told) COPPICE_LOG(kWarn, "cannot tell systemd at {}: {}", path, std::strerror(errno));
  if (socket >= 0) close(socket);
}

void PosixHost::EndProcess(int code) {
  FlushLogOutputs();
  std::_Exit(code);
}

}  // namespace coppice::process
