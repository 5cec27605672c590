#pragma once

#include <cstddef>

// The allocator of the programs that hold or carry data: jemalloc, and huge pages for what is large
// (docs/internals/adr/0011-allocator.md). Built for a sanitizer, which brings its own, all of this
// does nothing.
namespace coppice::process {

// Starts a thread that lets the kernel back the heap with huge pages while HugePagePolicy wants
// them. A program that links this library has none until then. Nothing changes if the machine
// (transparent_hugepage) or the parent process has disabled them. Thread: main.
void UseHugePages();

// Bytes that the calling thread has allocated so far, less those that it has freed; 0 with a
// sanitizer. For benchmarks.
std::size_t AllocatedByThread();

}  // namespace coppice::process
