#include "test/sim/trace_file.h"

#include <fmt/format.h>

#include "common/base/check.h"
#include "common/base/log.h"

namespace coppice::sim {
namespace {

// The log of the processes, while a trace is written. The sink is a plain function.
const Fabric* g_traced = nullptr;

void LogToTrace(LogLevel level, std::string_view message) {
  if (g_traced == nullptr) return;
  constexpr const char* kLevels[] = {"debug", "info", "warn", "error"};
  fmt::print(g_traced->trace.text, "{:.6f} {} {} {}\n",
             static_cast<double>(g_traced->scheduler.now()) / kSecond,
             g_traced->running == nullptr ? "-" : g_traced->running->name().c_str(),
             kLevels[static_cast<int>(level)], message);
}

}  // namespace

TraceFile::TraceFile(Fabric& fabric, const std::string& path) : trace_(fabric.trace) {
  constexpr auto kSilent = static_cast<LogLevel>(4);
  SetLogSink(&LogToTrace, path.empty() ? kSilent : LogLevel::kDebug);
  if (path.empty()) return;
  trace_.text = path == "-" ? stdout : std::fopen(path.c_str(), "w");
  COPPICE_CHECK(trace_.text != nullptr, "the trace file can be written");
  g_traced = &fabric;
}

TraceFile::~TraceFile() {
  if (trace_.text == nullptr) return;
  g_traced = nullptr;
  if (trace_.text != stdout) std::fclose(trace_.text);
  trace_.text = nullptr;
}

}  // namespace coppice::sim
