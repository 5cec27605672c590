#include "client/ctl/top_screen.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>

#include "absl/strings/str_replace.h"
#include "common/base/check.h"
#include "common/process/signals.h"

namespace coppice::ctl {
namespace {

// The alternate screen, no cursor and no line wrapping; and the reverse.
constexpr std::string_view kEnterScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l";
constexpr std::string_view kLeaveScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l";

// Carries signal numbers, and 0 for Wake. It is never closed, because a handler may still be
// running on another thread.
const std::array<int, 2>& ScreenPipe() {
  static const std::array<int, 2> kEnds = [] {
    std::array<int, 2> out{};
    const int result = pipe2(out.data(), O_CLOEXEC | O_NONBLOCK);
    COPPICE_CHECK(result == 0, "cannot create a pipe: raise the limit of open files (ulimit -n)");
    return out;
  }();
  return kEnds;
}

void PostToScreen(int number) {
  const int saved = errno;
  const auto byte = static_cast<char>(number);
  [[maybe_unused]] const ssize_t written = write(ScreenPipe()[1], &byte, 1);
  errno = saved;
}

void CatchForScreen(int number) {
  struct sigaction action {};
  action.sa_handler = PostToScreen;
  action.sa_flags = SA_RESTART;
  sigaction(number, &action, nullptr);
}

void WriteToScreen(std::string_view text) {
  std::fwrite(text.data(), 1, text.size(), stdout);
  std::fflush(stdout);
}

std::string ReadWaitingBytes(int descriptor) {
  std::array<char, 64> bytes{};
  const ssize_t count = read(descriptor, bytes.data(), bytes.size());
  return {bytes.data(), count > 0 ? static_cast<std::size_t>(count) : 0};
}

}  // namespace

bool FullScreen::Available() {
  const char* const variable = std::getenv("TERM");
  const std::string_view term = variable == nullptr ? "" : variable;
  return isatty(STDOUT_FILENO) != 0 && !term.empty() && term != "dumb";
}

FullScreen::FullScreen() {
  ScreenPipe();  // a handler must not be the first to call it
  for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGCONT, SIGWINCH}) {
    struct sigaction earlier {};
    sigaction(number, nullptr, &earlier);
    if (earlier.sa_handler == SIG_IGN) continue;
    earlier_.emplace_back(number, earlier);
    CatchForScreen(number);
  }
  Enter();
}

FullScreen::~FullScreen() {
  Leave();
  for (const auto& [number, earlier] : earlier_) sigaction(number, &earlier, nullptr);
}

void FullScreen::Enter() {
  // A background job stops here until it is in the foreground, so it never saves the shell's modes.
  // It has nothing to restore meanwhile, and `kill` must still end it.
  for (const auto& [number, earlier] : earlier_) sigaction(number, &earlier, nullptr);
  tcdrain(STDIN_FILENO);
  for (const auto& each : earlier_) CatchForScreen(each.first);
  reads_keys_ = tcgetattr(STDIN_FILENO, &saved_) == 0;
  if (reads_keys_) {
    termios keys = saved_;
    keys.c_lflag &= ~static_cast<tcflag_t>(ICANON | ECHO);
    keys.c_cc[VMIN] = 1;
    keys.c_cc[VTIME] = 0;
    tcsetattr(STDIN_FILENO, TCSANOW, &keys);
  }
  WriteToScreen(kEnterScreen);
}

void FullScreen::Leave() {
  if (reads_keys_) tcsetattr(STDIN_FILENO, TCSANOW, &saved_);
  WriteToScreen(kLeaveScreen);
}

ScreenSize FullScreen::Size() {
  winsize size{};
  if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col == 0 || size.ws_row == 0) {
    return {};
  }
  return {size.ws_col, size.ws_row};
}

void FullScreen::Draw(std::string_view lines) {
  // A newline after the last line would scroll. Erasing comes before each line's text, because
  // after a full line it would take the last character.
  if (lines.ends_with('\n')) lines.remove_suffix(1);
  const std::size_t last = lines.rfind('\n') + 1;
  WriteToScreen("\x1b[H\x1b[K" +
                absl::StrReplaceAll(std::string(lines.substr(0, last)), {{"\n", "\r\n\x1b[K"}}) +
                "\x1b[J" + std::string(lines.substr(last)));
}

void FullScreen::Wake() {
  PostToScreen(0);
}

void FullScreen::OnSignal(int number) {
  if (number == 0 || number == SIGWINCH || number == SIGCONT) return;
  Leave();
  if (number != SIGTSTP) process::ExitBySignal(number);
  std::signal(SIGTSTP, SIG_DFL);
  std::raise(SIGTSTP);
  Enter();
}

std::string FullScreen::Wait() {
  std::array<pollfd, 2> waits = {
      {{ScreenPipe()[0], POLLIN, 0}, {reads_keys_ ? STDIN_FILENO : -1, POLLIN, 0}}};
  if (poll(waits.data(), waits.size(), -1) <= 0) return "";
  if (waits[0].revents != 0) {
    for (const char number : ReadWaitingBytes(waits[0].fd)) OnSignal(number);
    return "";
  }
  std::string keys = ReadWaitingBytes(STDIN_FILENO);
  if (keys.empty()) OnSignal(SIGHUP);  // the terminal is gone
  return keys;
}

}  // namespace coppice::ctl
