#include "client/ctl/leased_child.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <system_error>
#include <utility>

#include "client/ctl/child.h"
#include "client/ctl/process_tree.h"
#include "client/driver.h"

namespace coppice::ctl {
namespace {

constexpr Micros kSupervisorLook = 50 * kMillisecond;
constexpr Micros kSupervisorStopLook = 10 * kMillisecond;
// After a revocation, the next holder may be running already.
constexpr Micros kRevokedGraceMax = kSecond;
// A process that survives SIGKILL for this long belongs to another user, or hangs in the kernel.
constexpr Micros kKillWaitMax = 2 * kSecond;

// The supervisor's only message. It receives deadlines, and the end of its input means "stop now".
struct SupervisorReport {
  int error = 0;   // of starting the command
  int status = 0;  // as from waitpid
  bool stopped = false;
  pid_t survivor = 0;
};

int PollMs(Micros wait) {
  return static_cast<int>((std::max<Micros>(wait, 0) + kMillisecond - 1) / kMillisecond);
}

// Supervisor runs in a process of its own, with one thread and all signals blocked.
class Supervisor {
 public:
  Supervisor(int link, Time deadline, Micros grace)
      : link_(link), deadline_(deadline), grace_(grace) {}

  SupervisorReport Run(std::vector<std::string> command, std::vector<std::string> variables,
                       const sigset_t& command_mask) {
    std::signal(SIGCHLD, SIG_DFL);  // If it is ignored, the exit status is lost.
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    sigset_t exits;
    sigemptyset(&exits);
    sigaddset(&exits, SIGCHLD);
    exits_ = signalfd(-1, &exits, SFD_NONBLOCK | SFD_CLOEXEC);
    report_.error = exits_ < 0 ? errno
                               : SpawnChild(std::move(command), std::move(variables),
                                            {.signal_mask = &command_mask}, command_);
    if (report_.error != 0) return report_;
    while (command_ != 0 && ReadDeadlines() && client::Now() < deadline_) {
      // A timeout does not count the time for which the machine is suspended.
      Await(link_, std::min(deadline_ - client::Now(), kSupervisorLook));
    }
    if (command_ != 0) Stop();
    return report_;
  }

 private:
  // Returns false at the end of the input.
  bool ReadDeadlines() {
    Time next = 0;
    ssize_t size = 0;
    while ((size = recv(link_, &next, sizeof next, MSG_DONTWAIT)) > 0) deadline_ = next;
    return size < 0 && errno == EAGAIN;
  }

  // Waits for an exit or for `input`, and reaps. Returns whether a child remains.
  bool Await(int input, Micros wait) {
    std::array<pollfd, 2> events{{{exits_, POLLIN, 0}, {input, POLLIN, 0}}};
    poll(events.data(), events.size(), PollMs(wait));
    for (signalfd_siginfo info{}; read(exits_, &info, sizeof info) > 0;) {
    }
    int status = 0;
    pid_t ended = 0;
    while ((ended = waitpid(-1, &status, WNOHANG)) > 0) {
      if (ended != command_) continue;
      report_.status = status;
      command_ = 0;
    }
    return ended == 0;
  }

  std::vector<pid_t> Targets() const {
    std::vector<pid_t> found = OwnDescendants();
    if (found.empty() && command_ != 0) found.push_back(command_);  // There is no /proc.
    return found;
  }

  void Stop() {
    report_.stopped = true;
    const Time now = client::Now();
    const Time kill_at =
        now < deadline_ ? now + std::min(grace_, kRevokedGraceMax) : deadline_ + grace_;
    for (const pid_t target : Targets()) kill(target, SIGTERM);
    // Orphans become our children, so no descendant remains once no child does.
    while (client::Now() < kill_at) {
      if (!Await(-1, std::min(kill_at - client::Now(), kSupervisorLook))) return;
    }
    // A process may fork between the listing and its signal, so this repeats.
    for (const Time end = client::Now() + kKillWaitMax; client::Now() < end;) {
      for (const pid_t target : Targets()) kill(target, SIGKILL);
      if (!Await(-1, kSupervisorStopLook)) return;
    }
    const std::vector<pid_t> left = Targets();
    report_.survivor = left.empty() ? -1 : left.front();
  }

  const int link_;
  Time deadline_;
  const Micros grace_;
  int exits_ = -1;
  pid_t command_ = 0;  // 0 once it is reaped
  SupervisorReport report_;
};

// Passes the lease's deadline on until the supervisor reports. Returns false if it never does.
bool FeedSupervisor(int link, const ChildLease& lease, Time sent, SupervisorReport& report) {
  for (pollfd event{link, POLLIN, 0}; poll(&event, 1, PollMs(kSupervisorLook)) <= 0;) {
    const Time now = client::Now();  // Read first, so that a delay makes the deadline earlier.
    const Time deadline = now + lease.time_left();
    if (deadline == now) {
      shutdown(link, SHUT_WR);
    } else if (deadline > sent + kMillisecond &&
               send(link, &deadline, sizeof deadline, MSG_DONTWAIT | MSG_NOSIGNAL) > 0) {
      sent = deadline;
    }
  }
  ssize_t size = 0;
  // If the supervisor left a deadline unread, one ECONNRESET precedes its report.
  while ((size = recv(link, &report, sizeof report, 0)) < 0 &&
         (errno == EINTR || errno == ECONNRESET)) {
  }
  return size > 0;
}

Failure StoppedFailure(const ChildLease& lease, pid_t survivor) {
  if (survivor == 0) return Error(lease.if_lost + "; the command was stopped");
  return Error(fmt::format("{}; could not stop {}, so stop it yourself", lease.if_lost,
                           survivor > 0 ? fmt::format("the command's process {}", survivor)
                                        : "a child of the command without /proc"));
}

}  // namespace

Outcome RunLeasedChild(std::vector<std::string> command, std::vector<std::string> variables,
                       const ChildLease& lease) {
  const Time now = client::Now();
  const Time deadline = now + lease.time_left();
  if (deadline == now) return Error(lease.if_lost);
  std::array<int, 2> ends{};
  if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends.data()) != 0) {
    return ChildOutcome(command[0], errno, 0);
  }
  std::fflush(stdout);
  sigset_t all;
  sigset_t usual;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &usual);
  const pid_t supervisor = fork();
  if (supervisor == 0) {
    close(ends[0]);
    CloseOwnDescriptors(ends[1]);
    const SupervisorReport report = Supervisor(ends[1], deadline, lease.grace)
                                        .Run(std::move(command), std::move(variables), usual);
    send(ends[1], &report, sizeof report, MSG_NOSIGNAL);
    _exit(0);
  }
  SupervisorReport report{.error = supervisor < 0 ? errno : 0};
  pthread_sigmask(SIG_SETMASK, &usual, nullptr);
  close(ends[1]);
  const bool reported = supervisor < 0 || FeedSupervisor(ends[0], lease, deadline, report);
  close(ends[0]);
  if (supervisor > 0) waitpid(supervisor, nullptr, 0);
  if (!reported) return Error("the command's supervisor was killed; the command may still run");
  if (report.stopped) return StoppedFailure(lease, report.survivor);
  return ChildOutcome(command[0], report.error, report.status);
}

}  // namespace coppice::ctl
