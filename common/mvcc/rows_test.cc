#include "common/mvcc/rows.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace coppice::mvcc {
namespace {

TEST(RowBuffers, AReusedBufferLeavesNoTraceInTheRow) {
  const RecordPtr record = Record::MakeTombstone("key", {2, 0});
  EXPECT_EQ(RowWrite(*record, std::string(100, 'x')).value, RowValue(*record));
}

TEST(RowBuffers, KeepsABoundedNumberOfSmallBuffers) {
  constexpr std::size_t kSmall = 100;
  RowBuffers buffers;
  buffers.Recycle({{KvEngine::Family::kRev, "", std::string(RowBuffers::kCapacityMax + 1, 'x')}});
  EXPECT_LT(buffers.Take().capacity(), kSmall);
  const KvEngine::Write row{KvEngine::Family::kRev, "", std::string(kSmall, 'x')};
  buffers.Recycle(std::vector(2 * RowBuffers::kCountMax, row));
  std::size_t kept = 0;
  while (buffers.Take().capacity() >= kSmall) ++kept;
  EXPECT_EQ(kept, RowBuffers::kCountMax);
}

}  // namespace
}  // namespace coppice::mvcc
