#pragma once

#include <functional>
#include <string>

#include "common/base/status.h"
#include "common/io/loop.h"

namespace coppice::process {

// For what a process has to know before it serves anybody. Runs `loop` in the calling thread: first
// `start`, then until `done` is called, which `start` is given. Cancelled, with the message
// `stopped`: a signal asked the process to stop before that, and the log says so.
Status RunBeforeStart(io::Loop& loop, const std::string& stopped,
                      const std::function<void(std::function<void()> done)>& start);

// Runs `work`, which may block for long, on a thread of its own, and waits for it. Cancelled as
// above. The thread is then abandoned, so `work` must own all that it uses.
Status BlockBeforeStart(const std::string& stopped, std::function<void()> work);

}  // namespace coppice::process
