// A preloaded library that puts a process on an emulated machine (ADR 0056). The machine's
// monotonic clocks and its cores are slower than the real ones by the same factor, so a
// microsecond of CPU time takes a microsecond on its clock.
//
// DILATION_FILE names the file that holds the Machine. Times are in nanoseconds. Thread: any.

#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdarg>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>

namespace {

using Nanos = std::int64_t;
constexpr Nanos kNanosPerSecond = 1'000'000'000;
// A thread uses this much CPU at full speed before it waits for an emulated core.
constexpr Nanos kSlice = 250'000;
constexpr std::size_t kCoresMax = 64;
constexpr std::size_t kAccountsMax = 1024;

struct ThreadAccount {
  std::atomic<std::int64_t> thread_id;  // 0: unused
  std::atomic<Nanos> charged;
};

// loadgen/scale_out/dilation.py has the same layout. It writes the first four fields.
struct Machine {
  std::int64_t cores;  // 0: only the clock is slow
  Nanos sync_time;     // on the emulated clock
  std::int64_t factor;
  std::atomic<Nanos> slow_from;  // real time; 0: not yet. It is written last, and once.
  std::atomic<Nanos> charged;    // CPU time
  std::atomic<Nanos> lost;       // emulated time for which the real machine kept a thread waiting
  std::array<ThreadAccount, kAccountsMax> accounts;  // further threads share the last one
};

Machine* g_machine = nullptr;
std::array<std::atomic<Nanos>, kCoresMax> g_core_free_at{};  // real time
std::atomic<std::size_t> g_accounts_used{0};
std::atomic<int (*)(pthread_mutex_t*)> g_mutex_lock{nullptr};
decltype(&clock_gettime) g_clock_gettime = nullptr;
int (*g_cond_clockwait)(pthread_cond_t*, pthread_mutex_t*, clockid_t, const timespec*) = nullptr;

thread_local Nanos t_charged_through = 0;   // of the thread's CPU clock
thread_local Nanos t_slice_ends_after = 0;  // real time
thread_local Nanos t_done_at = 0;           // real time at which its last slice was to end
thread_local Nanos t_late_by = 0;           // real time from then until it woke
thread_local std::int64_t t_waits = -1;     // CountWaits when it woke
thread_local ThreadAccount* t_account = nullptr;

Nanos ToNanos(const timespec& time) {
  return time.tv_sec * kNanosPerSecond + time.tv_nsec;
}

timespec ToTimespec(Nanos time) {
  return {time / kNanosPerSecond, time % kNanosPerSecond};
}

// An allocator may read the clock before this library is initialized.
int ReadRealClock(clockid_t clock, timespec* time) {
  return g_clock_gettime != nullptr ? g_clock_gettime(clock, time)
                                    : static_cast<int>(syscall(SYS_clock_gettime, clock, time));
}

Nanos Real(clockid_t clock = CLOCK_MONOTONIC) {
  timespec time{};
  ReadRealClock(clock, &time);
  return ToNanos(time);
}

bool IsSlowAt(Nanos time) {
  const Nanos from = g_machine == nullptr ? 0 : g_machine->slow_from.load();
  return from != 0 && time > from;
}

Nanos ToEmulated(Nanos time) {
  if (!IsSlowAt(time)) return time;
  return g_machine->slow_from + (time - g_machine->slow_from) / g_machine->factor;
}

timespec ToRealDeadline(const timespec& deadline) {
  constexpr Nanos kHorizon = 86'400 * kNanosPerSecond;  // prevents an overflow
  if (!IsSlowAt(ToNanos(deadline))) return deadline;
  const Nanos ahead = std::min(ToNanos(deadline) - g_machine->slow_from, kHorizon);
  return ToTimespec(g_machine->slow_from + ahead * g_machine->factor);
}

// The CPU that sleeping takes is the emulation's own, and is not charged.
void SleepUntil(Nanos real_time) {
  const Nanos cpu = Real(CLOCK_THREAD_CPUTIME_ID);
  const timespec deadline = ToTimespec(real_time);
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &deadline, nullptr) == EINTR) continue;
  if (t_charged_through != 0) t_charged_through += Real(CLOCK_THREAD_CPUTIME_ID) - cpu;
}

// Counts how often the thread has blocked, whether on a condition variable, a lock or a socket.
std::int64_t CountWaits() {
  rusage usage{};
  getrusage(RUSAGE_THREAD, &usage);
  return usage.ru_nvcsw;
}

// Returns the real time from which a core could have run the work that the thread has just done.
// The thread makes up for the real scheduler's delays, but not for time in which it was blocked.
// Otherwise threads that wait for each other would seem to overlap, which one core rules out.
Nanos ReadySince(Nanos now, Nanos cpu) {
  const Nanos earliest = now - kSlice * g_machine->factor;
  if (g_machine->cores == 1) return earliest;
  return std::max(earliest - cpu, CountWaits() == t_waits ? t_done_at : now - cpu - t_late_by);
}

// Takes the core that can start first, and returns when the work ends. Of several idle cores it
// takes the one that was used last, which keeps the others for threads that are further behind.
Nanos ReserveCore(Nanos ready_at, Nanos duration) {
  const std::size_t cores = std::min(static_cast<std::size_t>(g_machine->cores), kCoresMax);
  while (true) {
    std::size_t best = 0;
    Nanos free_at = g_core_free_at[0];
    for (std::size_t core = 1; core < cores; ++core) {
      const Nanos other = g_core_free_at[core];
      if (free_at > ready_at ? other < free_at : other > free_at && other <= ready_at) {
        best = core;
        free_at = other;
      }
    }
    const Nanos done_at = std::max(free_at, ready_at) + duration;
    if (g_core_free_at[best].compare_exchange_weak(free_at, done_at)) return done_at;
  }
}

void Account(Nanos cpu) {
  if (t_account == nullptr) {
    t_account = &g_machine->accounts[std::min(g_accounts_used++, kAccountsMax - 1)];
    t_account->thread_id = syscall(SYS_gettid);
  }
  t_account->charged += cpu;
  g_machine->charged += cpu;
}

// Waits until the machine has done the thread's work. Long work, such as a flush, takes turns with
// the other threads slice by slice, and is counted as the emulated time passes.
void RunOnCore(Nanos now, Nanos cpu) {
  const Nanos factor = g_machine->factor;
  t_done_at = ReadySince(now, cpu);
  while (cpu > 0) {
    const Nanos part = cpu < 2 * kSlice ? cpu : kSlice;
    cpu -= part;
    t_done_at = ReserveCore(t_done_at, part * factor);
    Account(part);
    SleepUntil(t_done_at);
  }
  t_late_by = Real() - t_done_at;
  t_waits = CountWaits();
  g_machine->lost += std::max<Nanos>(t_late_by / factor - kSlice, 0);
}

// Charges the thread's slice if it is used up. Returns the real time afterwards.
Nanos ChargeThread() {
  const Nanos now = Real();
  if (now < t_slice_ends_after || !IsSlowAt(now) || g_machine->cores == 0) return now;
  const Nanos cpu = Real(CLOCK_THREAD_CPUTIME_ID);
  if (t_charged_through == 0) t_charged_through = cpu;
  const Nanos used = cpu - t_charged_through;
  t_slice_ends_after = now + kSlice - used;
  if (used < kSlice) return now;
  t_charged_through = cpu;
  RunOnCore(now, used);
  t_slice_ends_after = Real() + kSlice;
  return t_slice_ends_after - kSlice;
}

int Sync(int system_call, int descriptor) {
  const Nanos began = ChargeThread();
  if (syscall(system_call, descriptor) != 0) return -1;
  if (IsSlowAt(began)) SleepUntil(began + g_machine->sync_time * g_machine->factor);
  return 0;
}

[[gnu::constructor]] void AttachToMachine() {
  g_clock_gettime = reinterpret_cast<decltype(g_clock_gettime)>(dlsym(RTLD_NEXT, "clock_gettime"));
  g_cond_clockwait =
      reinterpret_cast<decltype(g_cond_clockwait)>(dlsym(RTLD_NEXT, "pthread_cond_clockwait"));
  const char* const path = std::getenv("DILATION_FILE");
  const int file = open(path != nullptr ? path : "", O_RDWR | O_CLOEXEC);
  void* const shared = mmap(nullptr, sizeof(Machine), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (shared == MAP_FAILED) {  // NOLINT(performance-no-int-to-ptr)
    std::perror("cannot map DILATION_FILE");
    std::_Exit(EXIT_FAILURE);
  }
  close(file);
  g_machine = static_cast<Machine*>(shared);
  prctl(PR_SET_PDEATHSIG, SIGKILL);  // an orphan's own timeouts would take hours
}

}  // namespace

extern "C" {

int clock_gettime(clockid_t clock, timespec* time) noexcept {
  if (clock != CLOCK_MONOTONIC && clock != CLOCK_BOOTTIME) return ReadRealClock(clock, time);
  *time = ToTimespec(ToEmulated(ChargeThread()));
  return 0;
}

// Asio's timers.
int timerfd_settime(int timer, int flags, const itimerspec* value, itimerspec* old) noexcept {
  itimerspec real = *value;
  if (const Nanos due = ToNanos(value->it_value); due != 0) {
    // Asio rounds down to microseconds, and would spin through the slow rest of the last one.
    const bool absolute = (flags & TFD_TIMER_ABSTIME) != 0;
    real.it_value = ToRealDeadline(ToTimespec(absolute ? due : ToEmulated(Real()) + due + 1000));
  }
  return static_cast<int>(syscall(SYS_timerfd_settime, timer, TFD_TIMER_ABSTIME, &real, old));
}

int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock,
                           const timespec* deadline) {
  const timespec real = clock == CLOCK_MONOTONIC ? ToRealDeadline(*deadline) : *deadline;
  return g_cond_clockwait(condition, mutex, clock, &real);
}

// A worker may never read the clock, but it takes a lock to hand over its result. It is charged
// first, so the result is not early, and the worker does not hold that lock while it sleeps.
int pthread_mutex_lock(pthread_mutex_t* mutex) noexcept {
  auto lock = g_mutex_lock.load(std::memory_order_relaxed);
  if (lock == nullptr) {  // other libraries' constructors can run before ours
    lock = reinterpret_cast<decltype(lock)>(dlsym(RTLD_NEXT, "pthread_mutex_lock"));
    g_mutex_lock = lock;
  }
  if (g_machine != nullptr && g_machine->cores != 0) ChargeThread();
  return lock(mutex);
}

// A server with several cores must not size its threads or judge its load by the real CPUs.
int sched_getaffinity(pid_t thread, size_t size, cpu_set_t* cpus) noexcept {
  CPU_ZERO_S(size, cpus);
  const auto cores = static_cast<std::size_t>(g_machine == nullptr ? 0 : g_machine->cores);
  if (cores <= 1) return syscall(SYS_sched_getaffinity, thread, size, cpus) < 0 ? -1 : 0;
  for (std::size_t core = 0; core < cores; ++core) CPU_SET_S(core, size, cpus);
  return 0;
}

// Work is charged before its output leaves. This also reaches the threads that rarely read the
// clock: HAProxy's, and RocksDB's for flushes and compactions.
ssize_t send(int socket, const void* bytes, size_t size, int flags) {
  ChargeThread();
  return sendto(socket, bytes, size, flags, nullptr, 0);
}

ssize_t sendmsg(int socket, const msghdr* message, int flags) {
  ChargeThread();
  return syscall(SYS_sendmsg, socket, message, flags);
}

ssize_t write(int descriptor, const void* bytes, size_t size) {
  ChargeThread();
  return syscall(SYS_write, descriptor, bytes, size);
}

int fdatasync(int descriptor) {
  return Sync(SYS_fdatasync, descriptor);
}

int fsync(int descriptor) {
  return Sync(SYS_fsync, descriptor);
}

// The scheduler's statistics are in real time. Without them, a server uses its loops' idle time.
int open(const char* path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  const bool creates = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE;
  const mode_t mode = creates ? va_arg(rest, mode_t) : 0;
  va_end(rest);
  const bool hidden = std::strcmp(path, "/proc/thread-self/schedstat") == 0;
  return openat(AT_FDCWD, hidden ? "" : path, flags, mode);
}

}  // extern "C"
