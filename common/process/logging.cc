#include "common/process/logging.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <google/protobuf/stubs/common.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <iterator>
#include <system_error>

#include "absl/strings/ascii.h"
#include "common/base/failpoint.h"
#include "common/base/last_words.h"
#include "common/io/loop.h"
#include "common/process/log_writers.h"

#if GOOGLE_PROTOBUF_VERSION < 4022000
#include <google/protobuf/stubs/logging.h>
#else
#include "absl/log/globals.h"
#endif

namespace coppice::process {
namespace {

LogFormat g_format = LogFormat::kJson;

// Returns -1 and sets errno on failure.
int OpenLogOutput(const std::string& output) {
  if (output == "stdout") return STDOUT_FILENO;
  if (output == "stderr" || output == "default" || output == "systemd/journal") {
    return STDERR_FILENO;
  }
  constexpr int kFlags = O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK;
  const int descriptor = ::open(output.c_str(), O_WRONLY | kFlags, 0644);
  // A FIFO that has no reader yet can only be opened for reading as well.
  return descriptor < 0 && errno == ENXIO ? ::open(output.c_str(), O_RDWR | kFlags, 0644)
                                          : descriptor;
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

// Unlike gmtime_r, this takes no lock.
template <typename Out>
Out WriteTime(Out out, std::int64_t unix_micros) {
  namespace chrono = std::chrono;
  const chrono::sys_time<chrono::microseconds> when{chrono::microseconds(unix_micros)};
  const chrono::sys_days day = chrono::floor<chrono::days>(when);
  const chrono::year_month_day date(day);
  const chrono::hh_mm_ss<chrono::microseconds> time(when - day);
  return fmt::format_to(out, "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}Z",
                        static_cast<int>(date.year()), static_cast<unsigned>(date.month()),
                        static_cast<unsigned>(date.day()), time.hours().count(),
                        time.minutes().count(), time.seconds().count(), time.subseconds().count());
}

// `message` is already escaped, if the format needs that.
template <typename Out>
Out WriteLine(Out out, LogFormat format, LogLevel level, std::int64_t unix_micros,
              std::string_view message) {
  if (format == LogFormat::kText) {
    return fmt::format_to(WriteTime(out, unix_micros), " {:<5} {}\n", NameOf(level), message);
  }
  out = fmt::format_to(out, R"({{"level":"{}","ts":")", NameOf(level));
  return fmt::format_to(WriteTime(out, unix_micros), "\",\"msg\":\"{}\"}}\n", message);
}

void WriteLogLine(LogLevel level, std::string_view message) {
  WriteToLogOutputs(FormatLogLine(g_format, level, io::SystemClock().UnixMicros(), message));
  if (failpoint::Armed()) FlushLogOutputs();  // A failpoint may raise SIGKILL next.
}

// `message` needs no escaping, and leaves 128 bytes of the buffer free.
std::string_view FormatInto(LogLineBuffer& line, LogLevel level, std::string_view message) {
  const char* const end =
      WriteLine(line.data(), g_format, level, io::SystemClock().UnixMicros(), message);
  return {line.data(), static_cast<std::size_t>(end - line.data())};
}

// Truncates a long message, and replaces what JSON would escape.
std::string_view FormatAnyInto(LogLineBuffer& line, LogLevel level, std::string_view message) {
  std::array<char, 384> text{};
  message = message.substr(0, text.size());
  std::replace_copy_if(
      message.begin(), message.end(), text.begin(),
      [](unsigned char c) { return c == '"' || c == '\\' || c < 0x20; }, '?');
  return FormatInto(line, level, {text.data(), message.size()});
}

void WriteLastLogLine(std::string_view message) {
  LogLineBuffer buffer{};
  const std::string_view line = FormatAnyInto(buffer, LogLevel::kError, message);
  std::fwrite(line.data(), 1, line.size(), stderr);
}

// Protobuf would print a line to stderr for each request with invalid UTF-8 in a string.
void SilenceProtobuf() {
#if GOOGLE_PROTOBUF_VERSION < 4022000
  google::protobuf::SetLogHandler(
      [](google::protobuf::LogLevel level, const char*, int, const std::string& message) {
        if (level == google::protobuf::LOGLEVEL_FATAL) WriteLastLogLine(message);
      });
#else
  absl::SetMinLogLevel(absl::LogSeverityAtLeast::kFatal);
#endif
}

std::string_view FormatDropNotice(std::uint64_t count, LogLineBuffer& line) {
  std::array<char, 128> text{};
  fmt::format_to_n(text.data(), text.size() - 1,
                   "dropped {} log lines: this output was blocked or failing", count);
  return FormatInto(line, LogLevel::kWarn, text.data());
}

// Escapes quotes, backslashes and control characters as RFC 8259 section 7 requires.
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
  std::string line;
  WriteLine(std::back_inserter(line), format, level, unix_micros,
            format == LogFormat::kText ? std::string(message) : JsonEscaped(message));
  return line;
}

void LogWithoutAllocating(LogLevel level, std::string_view message) {
  if (!LogEnabled(level)) return;
  LogLineBuffer line{};
  WriteToLogOutputs(FormatAnyInto(line, level, message));
  FlushLogOutputs();
}

void SetUpLogging(LogLevel lowest, LogFormat format) {
  g_format = format;
  SetLogSink(&WriteLogLine, lowest);
  SetLastWordsWriter(&WriteLastLogLine);
  SilenceProtobuf();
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
  if (descriptors.empty()) descriptors.push_back(STDERR_FILENO);
  StartLogWriters(descriptors, FormatDropNotice);
}

}  // namespace coppice::process
