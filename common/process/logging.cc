#include "common/process/logging.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <system_error>

#include "absl/strings/ascii.h"
#include "common/io/loop.h"

namespace coppice::process {
namespace {

LogFormat g_format = LogFormat::kJson;

// The descriptors to write to; stderr if there is none. Never destroyed, because other threads may
// log during exit.
std::vector<int>& LogDescriptors() {
  static auto* const kDescriptors = new std::vector<int>();
  return *kDescriptors;
}

// Returns -1 and sets errno on failure.
int OpenLogOutput(const std::string& output) {
  if (output == "stdout") return STDOUT_FILENO;
  if (output == "stderr" || output == "default" || output == "systemd/journal")
    return STDERR_FILENO;
  return ::open(output.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
}

std::string_view NameOf(LogLevel level) {
  switch (level) {
    case LogLevel::kDebug:
      return "debug";
    case LogLevel::kInfo:
      return "info";
    case LogLevel::kWarn:
      return "warn";
    case LogLevel::kError:
      return "error";
  }
  return "?";
}

std::string TimeText(std::int64_t unix_micros) {
  const std::time_t seconds = unix_micros / 1'000'000;
  std::tm utc{};
  gmtime_r(&seconds, &utc);
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}Z", utc.tm_year + 1900,
                     utc.tm_mon + 1, utc.tm_mday, utc.tm_hour, utc.tm_min, utc.tm_sec,
                     unix_micros % 1'000'000);
}

// Quotes, backslashes and control characters as RFC 8259 section 7 wants them.
std::string JsonEscaped(std::string_view text) {
  std::string out;
  out.reserve(text.size());
  for (const char c : text) {
    if (c == '"' || c == '\\') {
      out.push_back('\\');
      out.push_back(c);
    } else if (static_cast<unsigned char>(c) < 0x20) {
      out += fmt::format("\\u{:04x}", static_cast<unsigned>(c));
    } else {
      out.push_back(c);
    }
  }
  return out;
}

void WriteLogLine(LogLevel level, std::string_view message) {
  const std::string line = FormatLogLine(g_format, level, io::SystemClock().UnixMicros(), message);
  const auto write_to = [&line](int descriptor) {
    // Nobody could be told of a log that cannot be written.
    [[maybe_unused]] const ssize_t n = ::write(descriptor, line.data(), line.size());
  };
  if (LogDescriptors().empty()) write_to(STDERR_FILENO);
  for (const int descriptor : LogDescriptors()) write_to(descriptor);
}

}  // namespace

bool ParseLogLevel(std::string_view text, LogLevel& out) {
  const std::string lower = absl::AsciiStrToLower(std::string(text));
  text = lower;
  // etcd's logger has these names too.
  if (text == "dpanic" || text == "panic" || text == "fatal") text = NameOf(LogLevel::kError);
  if (text == "warning") text = NameOf(LogLevel::kWarn);
  for (const LogLevel level :
       {LogLevel::kDebug, LogLevel::kInfo, LogLevel::kWarn, LogLevel::kError}) {
    if (text != NameOf(level)) continue;
    out = level;
    return true;
  }
  return false;
}

bool ParseLogFormat(std::string_view text, LogFormat& out) {
  if (text == "console") text = "text";  // etcd's
  if (text != "json" && text != "text") return false;
  out = text == "json" ? LogFormat::kJson : LogFormat::kText;
  return true;
}

std::string FormatLogLine(LogFormat format, LogLevel level, std::int64_t unix_micros,
                          std::string_view message) {
  const std::string when = TimeText(unix_micros);
  if (format == LogFormat::kText) {
    return fmt::format("{} {:<5} {}\n", when, NameOf(level), message);
  }
  return fmt::format("{{\"level\":\"{}\",\"ts\":\"{}\",\"msg\":\"{}\"}}\n", NameOf(level), when,
                     JsonEscaped(message));
}

void SetUpLogging(LogLevel lowest, LogFormat format) {
  g_format = format;
  SetLogSink(&WriteLogLine, lowest);
}

void SetLogOutputs(const std::vector<std::string>& outputs) {
  std::vector<int> descriptors;
  for (const std::string& output : outputs) {
    int descriptor = OpenLogOutput(output);
    if (descriptor < 0) {
      const std::string reason = std::generic_category().message(errno);
      COPPICE_LOG(kError, "--log-outputs: cannot open {}: {}; logging to standard error instead",
                  output, reason);
      descriptor = STDERR_FILENO;
    }
    if (std::find(descriptors.begin(), descriptors.end(), descriptor) == descriptors.end()) {
      descriptors.push_back(descriptor);
    }
  }
  LogDescriptors() = std::move(descriptors);
}

}  // namespace coppice::process
