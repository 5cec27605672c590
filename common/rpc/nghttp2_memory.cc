#include "common/rpc/nghttp2_memory.h"

#include <cstdlib>
#include <cstring>

namespace coppice::rpc {

Nghttp2Memory::Nghttp2Memory()
    : fitting_{BlockRuns(sizeof(Block) + kFitting[0]), BlockRuns(sizeof(Block) + kFitting[1]),
               BlockRuns(sizeof(Block) + kFitting[2]), BlockRuns(sizeof(Block) + kFitting[3])},
      mem_{this,
           [](std::size_t size, void* self) {
             return static_cast<Nghttp2Memory*>(self)->Allocate(size);
           },
           [](void* pointer, void* self) { static_cast<Nghttp2Memory*>(self)->Free(pointer); },
           [](std::size_t count, std::size_t size, void* self) {
             void* pointer = static_cast<Nghttp2Memory*>(self)->Allocate(count * size);
             if (pointer != nullptr) std::memset(pointer, 0, count * size);
             return pointer;
           },
           [](void* pointer, std::size_t size, void* self) {
             return static_cast<Nghttp2Memory*>(self)->Reallocate(pointer, size);
           }} {}

Nghttp2Memory::~Nghttp2Memory() {
  for (Block* block : free_) {
    while (block != nullptr) {
      Block* next = block->next;
      std::free(block);
      block = next;
    }
  }
}

BlockRuns* Nghttp2Memory::RunsOf(std::size_t size) {
  for (std::size_t i = 0; i < kFitting.size(); ++i) {
    if (size <= kFitting[i]) return &fitting_[i];
  }
  return nullptr;
}

inline void* Nghttp2Memory::Allocate(std::size_t size) {
  const std::size_t size_class = (size - 1) / kStep;  // beyond all classes for 0
  if (size_class >= free_.size() || free_[size_class] == nullptr) return AllocateNew(size);
  Block* const block = free_[size_class];
  free_[size_class] = block->next;
  kept_bytes_ -= block->size;
  return block + 1;
}

void* Nghttp2Memory::AllocateNew(std::size_t size) {
  if (size == 0) return Allocate(1);
  Block* block = nullptr;
  if (size <= kSmallMax) {
    size = (size + kStep - 1) / kStep * kStep;
  } else if (BlockRuns* const runs = RunsOf(size); runs != nullptr) {
    block = static_cast<Block*>(runs->Take());
    if (block == nullptr) return nullptr;
    block->size = size;
    return block + 1;
  }
  block = static_cast<Block*>(std::malloc(sizeof(Block) + size));
  if (block == nullptr) return nullptr;
  ++system_allocations_;
  block->size = size;
  return block + 1;
}

void Nghttp2Memory::Free(void* pointer) {
  if (pointer == nullptr) return;
  Block* block = static_cast<Block*>(pointer) - 1;
  if (block->size > kSmallMax) {
    BlockRuns* const runs = RunsOf(block->size);
    return runs != nullptr ? runs->Give(block) : std::free(block);
  }
  if (kept_bytes_ >= kKeptBytesMax) return std::free(block);
  Block*& first = free_[(block->size - 1) / kStep];
  block->next = first;
  first = block;
  kept_bytes_ += block->size;
}

void* Nghttp2Memory::Reallocate(void* pointer, std::size_t size) {
  if (pointer == nullptr) return Allocate(size);
  const std::size_t had = (static_cast<Block*>(pointer) - 1)->size;
  if (size <= had) return pointer;
  void* larger = Allocate(size);
  if (larger == nullptr) return nullptr;
  std::memcpy(larger, pointer, had);
  Free(pointer);
  return larger;
}

}  // namespace coppice::rpc
