#pragma once

#include <cstdint>

#include "common/base/status.h"
#include "voter/wal/segment.h"

// Repairs of the last segment after a crash or a failed write. They write as little as possible,
// because on a copy-on-write file system even an overwrite needs free space.
namespace coppice::wal {

// Makes the records from offset `from` on durable, even if an earlier sync of them has failed.
Status MakeDurable(Segment& segment, std::uint64_t from);

// Durably erases what a torn write left between the last record and offset `to`, so that no later
// record can end where an old one begins. After ResourceExhausted, it may be called again.
Status EraseTornWrite(Segment& segment, std::uint64_t to);

}  // namespace coppice::wal
