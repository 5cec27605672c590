#include "voter/membership/outdated.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <variant>

#include "common/base/coding.h"
#include "common/base/log.h"

namespace coppice::voter {
namespace {

std::string OutdatedFile(const std::string& data_dir) {
  return data_dir + "/member/outdated";
}

std::string DescribeOutdated(const std::string& data_dir) {
  return fmt::format(
      "{} lacks log entries that this voter has acknowledged: it is an older copy, or its disk "
      "lost "
      "data. Mount the current directory, or replace the member, by hand or with --rejoin "
      "(docs/operating/recover.md)",
      data_dir);
}

}  // namespace

std::optional<Receipt> ReceiptFor(const raft::Core& leader, const raft::Received& received) {
  const auto* const reply = std::get_if<raft::AppendReply>(&received.message);
  if (reply == nullptr || reply->ok) return std::nullopt;
  const Index match = leader.MatchOf(received.from);
  if (reply->prev_index > match) return std::nullopt;
  const Index index = std::min(match, leader.status().commit);
  const Term term = leader.TermAt(index);
  return term == Term(0) ? std::nullopt : std::optional(Receipt{index, term});
}

bool HasLost(const raft::Core& follower, const Receipt& receipt) {
  return receipt.index > follower.status().commit && follower.TermAt(receipt.index) != receipt.term;
}

void SendReceipt(const Receipt& receipt, io::Connection& connection) {
  std::string payload;
  PutLe(payload, receipt.index.value());
  PutLe(payload, receipt.term.value());
  connection.Send(io::FrameType::kKnownAs, payload);
}

std::optional<Receipt> ReadReceipt(const io::Frame& frame) {
  if (frame.type != io::FrameType::kKnownAs || frame.payload.size() != 16) return std::nullopt;
  return Receipt{Index(GetLe<std::uint64_t>(frame.payload.data())),
                 Term(GetLe<std::uint64_t>(frame.payload.data() + 8))};
}

void MarkOutdated(io::Disk& disk, const std::string& data_dir) {
  Status marked = disk.Open(OutdatedFile(data_dir), io::Disk::Mode::kCreate).status();
  if (marked.ok()) marked = disk.SyncDirectory(data_dir + "/member");
  if (!marked.ok())
    COPPICE_LOG(kError, "cannot mark the directory as outdated: {}", MessageOf(marked));
  COPPICE_LOG(kError, "this voter exits: {}", DescribeOutdated(data_dir));
}

bool IsMarkedOutdated(io::Disk& disk, const std::string& data_dir) {
  return disk.Open(OutdatedFile(data_dir), io::Disk::Mode::kMustExist).ok();
}

Status CheckNotOutdated(io::Disk& disk, const std::string& data_dir) {
  if (!IsMarkedOutdated(disk, data_dir)) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("{}. If you have put the current files back, remove {}",
                                DescribeOutdated(data_dir), OutdatedFile(data_dir)));
}

Status ClearOutdatedMark(io::Disk& disk, const std::string& data_dir) {
  if (!IsMarkedOutdated(disk, data_dir)) return OkStatus();
  COPPICE_RETURN_IF_ERROR(disk.Remove(OutdatedFile(data_dir)));
  return disk.SyncDirectory(data_dir + "/member");
}

}  // namespace coppice::voter
