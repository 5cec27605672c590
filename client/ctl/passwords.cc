#include "client/ctl/passwords.h"

#include <fmt/format.h>
#include <termios.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <system_error>

#include "client/ctl/input_text.h"
#include "common/process/signals.h"

namespace coppice::ctl {
namespace {

constexpr std::size_t kPasswordLineBytesMax = 4096;
constexpr const char* kWhitespace = " \t\r\n\v\f";
constexpr std::array<int, 4> kFatalSignals = {SIGHUP, SIGINT, SIGQUIT, SIGTERM};

termios& SavedTerminal() {
  static termios saved;
  return saved;
}

void RestoreEchoAndExit(int number) {
  tcsetattr(STDIN_FILENO, TCSANOW, &SavedTerminal());
  process::ExitBySignal(number);
}

// EchoOff hides terminal input while it exists. A fatal signal also turns the echo back on.
class EchoOff {
 public:
  EchoOff() : terminal_(tcgetattr(STDIN_FILENO, &SavedTerminal()) == 0) {
    if (!terminal_) return;
    for (std::size_t i = 0; i < kFatalSignals.size(); ++i) {
      handlers_[i] = std::signal(kFatalSignals[i], RestoreEchoAndExit);
      if (handlers_[i] == SIG_IGN) std::signal(kFatalSignals[i], SIG_IGN);
    }
    termios quiet = SavedTerminal();
    quiet.c_lflag &= ~static_cast<tcflag_t>(ECHO);
    tcsetattr(STDIN_FILENO, TCSANOW, &quiet);
  }
  ~EchoOff() {
    if (!terminal_) return;
    tcsetattr(STDIN_FILENO, TCSANOW, &SavedTerminal());
    for (std::size_t i = 0; i < kFatalSignals.size(); ++i)
      std::signal(kFatalSignals[i], handlers_[i]);
  }
  EchoOff(const EchoOff&) = delete;
  EchoOff& operator=(const EchoOff&) = delete;

 private:
  const bool terminal_;
  std::array<void (*)(int), kFatalSignals.size()> handlers_{};
};

Outcome ReadPasswordLine(std::string& line) {
  line.clear();
  while (true) {
    char byte = 0;
    const ssize_t got = read(STDIN_FILENO, &byte, 1);
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) {
      return BadArgs("cannot read the password: " + std::generic_category().message(errno));
    }
    if (got == 0 || byte == '\n') break;
    if (line.size() == kPasswordLineBytesMax) {
      return BadArgs(fmt::format("the password is longer than {} bytes", kPasswordLineBytesMax));
    }
    line += byte;
  }
  if (Outcome failed = DropBom(line)) return failed;
  line.erase(line.find_last_not_of(kWhitespace) + 1);
  line.erase(0, line.find_first_not_of(kWhitespace));
  return {};
}

// etcdctl would set only the first word, so either reading of such a line surprises someone.
Outcome ReadOneWord(std::string& password) {
  const EchoOff hidden;
  if (Outcome failed = ReadPasswordLine(password)) return failed;
  if (password.empty()) {
    return BadArgs("the password on standard input is empty; give it on the first line");
  }
  if (password.find_first_of(kWhitespace) == std::string::npos) return {};
  return BadArgs(
      "with --interactive=false, a password cannot contain whitespace; omit that flag, and give "
      "the password twice, on two lines");
}

}  // namespace

Outcome AskPassword(std::string_view prompt, std::string& password) {
  const EchoOff hidden;
  fmt::print("{}", prompt);
  std::fflush(stdout);
  Outcome failed = ReadPasswordLine(password);
  fmt::print("\n");
  std::fflush(stdout);
  return failed;
}

Outcome ReadNewPassword(const std::string& user, bool interactive, std::string& password) {
  if (!interactive) return ReadOneWord(password);
  if (Outcome failed = AskPassword(fmt::format("Password of {}: ", user), password)) return failed;
  if (password.empty()) return BadArgs("empty password");
  std::string again;
  const std::string prompt = fmt::format("Type password of {} again for confirmation: ", user);
  if (Outcome failed = AskPassword(prompt, again)) return failed;
  return again == password ? Outcome() : BadArgs("given passwords are different");
}

Outcome CompleteCredentials(std::string_view prompt, client::Credentials& credentials) {
  if (!client::IsSendableToken(credentials.token)) {
    return BadArgs("--auth-jwt-token contains a character that is not printable ASCII");
  }
  if (credentials.user.empty() || !credentials.token.empty() || !credentials.password.empty()) {
    return {};
  }
  const std::size_t colon = credentials.user.find(':');
  if (colon == std::string::npos) {
    if (Outcome failed = AskPassword(prompt, credentials.password)) return failed;
    if (credentials.password.empty()) {
      fmt::print(stderr, "Warning: the password on standard input is empty\n");
    }
    return {};
  }
  if (colon == 0) return BadArgs("empty user name is not allowed");
  credentials.password = credentials.user.substr(colon + 1);
  credentials.user.resize(colon);
  WarnOfBomOrCr("the password", credentials.password);
  return {};
}

}  // namespace coppice::ctl
