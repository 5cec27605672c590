#pragma once

#include <optional>
#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/io/transport/transport.h"
#include "voter/raft/core.h"

// Detects a voter that runs on an older copy of its data directory, and keeps that directory out of
// the cluster (docs/internals/adr/0013-lost-disks.md). Thread: any one.
namespace coppice::voter {

// Receipt names a committed entry that a follower has acknowledged. The follower keeps such an
// entry for ever, in its log or a snapshot, so a receipt holds however late or often it arrives.
struct Receipt {
  Index index;
  Term term;
};

// Returns a receipt if the message rejects an entry that its sender has acknowledged to `leader`.
// The rejection may merely be late, which only the sender can tell.
std::optional<Receipt> ReceiptFor(const raft::Core& leader, const raft::Received& received);
// Whether the follower has lost that entry.
bool HasLost(const raft::Core& follower, const Receipt& receipt);

void SendReceipt(const Receipt& receipt, io::Connection& connection);
std::optional<Receipt> ReadReceipt(const io::Frame& frame);

// Logs that the voter exits, and marks its directory: the next leader would not know of the loss.
void MarkOutdated(io::Disk& disk, const std::string& data_dir);
bool IsMarkedOutdated(io::Disk& disk, const std::string& data_dir);
// FailedPrecondition, with the remedy, if the directory is marked.
Status CheckNotOutdated(io::Disk& disk, const std::string& data_dir);
Status ClearOutdatedMark(io::Disk& disk, const std::string& data_dir);

}  // namespace coppice::voter
