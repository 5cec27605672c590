#pragma once

// Starting and stopping a run from outside: by signals, and with --await-start by standard input.

#include <functional>
#include <string_view>

#include "common/base/status.h"
#include "common/io/loop.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// How long an interrupted run waits for requests in flight and for its watches.
constexpr Micros kWindDownMax = 2 * kSecond;

// Prints "ready" and blocks until a line arrives on standard input.
Status AwaitStartLine();

// Calls `stop` on the loop, once, within 100 ms of SIGINT or SIGTERM. With --await-start, the line
// "stop" counts as SIGINT, because ssh forwards no signals. Each thread calls this when its load
// starts; until then a signal ends the process. So does a further signal, a second or more after
// the first. A signal that the process inherited as ignored stays ignored.
// `on_line` gets the other lines of standard input, within 10 ms.
void OnInterrupt(io::Loop& loop, const Options& options, std::function<void()> stop,
                 std::function<void(std::string_view)> on_line = nullptr);

// Returns the signal that interrupted the run, or 0. Thread: any.
int InterruptSignal();

}  // namespace coppice::loadgen
