#pragma once

#include <cstddef>
#include <cstdint>

// The allocator of the programs that hold or carry data: jemalloc, and huge pages for what is large
// (docs/internals/adr/0011-allocator.md). Built for a sanitizer, which brings its own, all of this
// does nothing.
namespace coppice::process {

// Starts a thread that lets the kernel back the heap with huge pages while HugePagePolicy wants
// them. A program that links this library has none until then. They stay off if the machine
// (transparent_hugepage) or the parent process has disabled them. Thread: main.
void UseHugePages();

// Makes that thread sample the heap now and often for a few seconds, instead of once a second, so
// that a store is loaded into huge pages. Any thread.
void ExpectHeapGrowth();

// From now on that thread returns free pages to the system, and suspends huge pages, whenever the
// resident memory is near `limit_bytes`. Any thread.
void KeepResidentBelow(std::uint64_t limit_bytes);

// Plans an arena for each of `loops` event loops, if the four shared ones are too few. It adds at
// most one for every 512 MiB of the limit. Thread: main, once, after KeepResidentBelow.
void PlanArenas(int loops);

// Moves the calling loop's thread to the next planned arena. The main thread keeps its own, which
// holds the store that it has loaded.
void TakeArena();

// Moves a thread that helps to load the store to the main thread's arena, so that later writes
// reuse the memory of the records that they replace.
void TakeMainArena();

// Bytes in partly used pages that no allocation occupies, as of that thread's last sample. Any
// thread.
std::uint64_t FragmentedBytes();

// Returns all free pages to the system now.
void ReturnFreePages();

// Bytes that the calling thread has allocated so far, less those that it has freed; 0 with a
// sanitizer. For benchmarks.
std::size_t AllocatedByThread();

}  // namespace coppice::process
