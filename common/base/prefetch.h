#pragma once

#include <cstddef>

namespace coppice {

constexpr std::size_t kCacheLineBytes = 64;

// Starts to load the memory into the CPU's cache, without waiting for it.
inline void PrefetchLines(const void* begin, std::size_t bytes) {
  const auto* at = static_cast<const char*>(begin);
  for (std::size_t i = 0; i < bytes; i += kCacheLineBytes) __builtin_prefetch(at + i);
  asm volatile("");  // g++ drops the calls of a function that only prefetches
}

}  // namespace coppice
