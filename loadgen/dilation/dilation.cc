// A preloaded library that puts a process on an emulated machine (ADR 0056). The machine's
// monotonic clocks and its one core are slower than the real ones by the same factor, so a
// microsecond of CPU time takes a microsecond on its clock.
//
// DILATION_FILE names the file that holds the Machine. Times are in nanoseconds. Thread: any.

#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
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
// A thread uses this much CPU at full speed before it waits for the emulated core.
constexpr Nanos kSlice = 250'000;

// loadgen/scale_out/dilation.py has the same layout. It writes the first four fields.
struct Machine {
  std::int64_t has_one_core;  // 0: only the clock is slow
  Nanos sync_time;            // on the emulated clock
  std::int64_t factor;
  std::atomic<Nanos> slow_from;  // real time; 0: not yet. It is written last, and once.
  std::atomic<Nanos> charged;    // CPU time
  std::atomic<Nanos> lost;       // emulated time for which the real machine kept a thread waiting
};

Machine* g_machine = nullptr;
std::atomic<Nanos> g_core_free_at{0};  // real time
decltype(&clock_gettime) g_clock_gettime = nullptr;
int (*g_cond_clockwait)(pthread_cond_t*, pthread_mutex_t*, clockid_t, const timespec*) = nullptr;

thread_local Nanos t_charged_through = 0;   // of the thread's CPU clock
thread_local Nanos t_slice_ends_after = 0;  // real time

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

// Queues work behind that of the process's other threads, and waits until the core has done it.
// An idle core may start one slice in the past, so that a late wake-up costs no capacity.
void RunOnCore(Nanos now, Nanos cpu) {
  const Nanos factor = g_machine->factor;
  Nanos free_at = g_core_free_at.load();
  Nanos done_at = 0;
  do {
    done_at = std::max(free_at, now - kSlice * factor) + cpu * factor;
  } while (!g_core_free_at.compare_exchange_weak(free_at, done_at));
  g_machine->charged += cpu;
  SleepUntil(done_at);
  g_machine->lost += std::max<Nanos>((Real() - done_at) / factor - kSlice, 0);
}

// Charges the thread's slice if it is used up. Returns the real time afterwards.
Nanos ChargeThread() {
  const Nanos now = Real();
  if (now < t_slice_ends_after || !IsSlowAt(now) || g_machine->has_one_core == 0) return now;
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
