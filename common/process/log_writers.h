#pragma once

#include <array>
#include <cstdint>
#include <string_view>
#include <vector>

// Each log output has a bounded queue and a thread that writes it, so that a full pipe or a stalled
// file holds up neither the server nor the other outputs. Nothing here allocates after the start.
// Thread: any, unless noted.
namespace coppice::process {

using LogLineBuffer = std::array<char, 512>;
// Formats the line that takes the place of `count` dropped ones. It must not allocate.
using DropNotice = std::string_view (*)(std::uint64_t count, LogLineBuffer& buffer);

// Starts a writer for each descriptor, and has exit() and abort() flush them. Called once, by main,
// before other threads log. Until then, lines are written directly to stderr.
void StartLogWriters(const std::vector<int>& descriptors, DropNotice notice);

// Queues a line for every output. While an output keeps up, this waits for the write, so that the
// line survives a crash. Such waits are limited to 20 ms per second and output.
void WriteToLogOutputs(std::string_view line);

// Waits up to a second per output for the queued lines; call it before _exit. A slow output skips
// to its newest lines. Async-signal-safe.
void FlushLogOutputs();

// Counts the lines that overflowed a queue or could not be written, once per output.
std::uint64_t DroppedLogLines();

}  // namespace coppice::process
