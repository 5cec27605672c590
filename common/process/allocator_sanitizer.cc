#include "common/process/allocator.h"

namespace coppice::process {

void UseHugePages() {}

void ExpectHeapGrowth() {}

void KeepResidentBelow(std::uint64_t /*limit_bytes*/) {}

void PlanArenas(int /*loops*/) {}

void TakeArena() {}

void TakeMainArena() {}

std::uint64_t FragmentedBytes() {
  return 0;
}

void ReturnFreePages() {}

std::size_t AllocatedByThread() {
  return 0;
}

}  // namespace coppice::process
