#pragma once

#include <nghttp2/nghttp2.h>

#include <array>
#include <cstddef>
#include <cstdint>

#include "common/rpc/block_runs.h"

namespace coppice::rpc {

// Nghttp2Memory is the allocator that a loop's nghttp2 sessions share. Freed small blocks are kept
// by size, so that a call's seven allocations cost a few nanoseconds each. What each connection
// has, however idle, comes from runs of blocks that fit exactly. Thread: one at a time; outlives
// its sessions.
class Nghttp2Memory {
 public:
  Nghttp2Memory();
  ~Nghttp2Memory();
  Nghttp2Memory(const Nghttp2Memory&) = delete;
  Nghttp2Memory& operator=(const Nghttp2Memory&) = delete;

  nghttp2_mem* get() { return &mem_; }
  // Blocks taken from malloc since the start; stands still once warm.
  std::uint64_t system_allocations() const {
    std::uint64_t runs = 0;
    for (const BlockRuns& fitting : fitting_) runs += fitting.runs_made();
    return system_allocations_ + runs;
  }

 private:
  struct alignas(16) Block {
    std::size_t size;  // usable bytes
    Block* next;
  };
  static constexpr std::size_t kStep = 64;
  static constexpr std::size_t kSmallMax = 960;
  static constexpr int kClasses = static_cast<int>(kSmallMax / kStep);
  // Of a server's session, in version 1.52: two HPACK tables, itself, its streams, a frame. Other
  // versions' find the next larger, or go to malloc.
  static constexpr std::array<std::size_t, 4> kFitting = {1024, 2944, 4096, 16400};
  static constexpr std::size_t kKeptBytesMax = 8U << 20;

  void* Allocate(std::size_t size);
  [[gnu::noinline]] void* AllocateNew(std::size_t size);
  void Free(void* pointer);
  void* Reallocate(void* pointer, std::size_t size);
  BlockRuns* RunsOf(std::size_t size);  // null: larger than all of them

  std::array<Block*, kClasses> free_{};
  std::size_t kept_bytes_ = 0;
  std::array<BlockRuns, kFitting.size()> fitting_;
  std::uint64_t system_allocations_ = 0;
  nghttp2_mem mem_;
};

}  // namespace coppice::rpc
