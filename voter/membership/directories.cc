#include "voter/membership/directories.h"

#include <fmt/format.h>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/io/disk/replace_file.h"

namespace coppice::voter {
namespace {

constexpr std::uint64_t kMagic = 0x3165636970706f02;  // and the format's version
constexpr std::size_t kVoterSize = 8 + 8;
constexpr std::size_t kFileBytesMax = 1U << 20;

Status Damaged(const std::string& file) {
  return MakeStatus(
      StatusCode::kDataLoss,
      fmt::format("{} is damaged: restore it from a copy, or replace the member", file));
}

void SendKnownAs(std::uint64_t id, io::Connection& connection) {
  std::string payload;
  PutLe(payload, id);
  connection.Send(io::FrameType::kKnownAs, payload);
}

// By which directory the voter at the other end is known, this one if it was not. Nothing: the
// connection is closed.
std::optional<std::uint64_t> KnownAs(Directories& directories, io::Connection& connection) {
  const io::Hello& peer = connection.peer();
  if (peer.directory_id == 0) {
    connection.Close(
        MakeStatus(StatusCode::kInvalidArgument, "the voter sent no data directory ID"));
    return std::nullopt;
  }
  const auto known = directories.Meet(NodeId(peer.node_id), peer.directory_id);
  if (known.ok()) return *known;
  COPPICE_LOG(kError, "cannot record the data directory of voter {:x}: {}", peer.node_id,
              MessageOf(known.status()));
  connection.Close(known.status());
  return std::nullopt;
}

void Refuse(io::Connection& connection) {
  COPPICE_LOG(kWarn,
              "refusing voter {:x}: it joined with another data directory. If that is lost, "
              "replace the member",
              connection.peer().node_id);
  connection.Close(MakeStatus(StatusCode::kFailedPrecondition, "another data directory"));
}

}  // namespace

StatusOr<std::optional<Directories>> Directories::Read(io::Disk& disk, const std::string& folder) {
  const std::string path = FileIn(folder);
  COPPICE_ASSIGN_OR_RETURN(const auto bytes, io::ReadIfExists(disk, path, kFileBytesMax));
  if (!bytes) return std::optional<Directories>();
  const auto body = CheckedBody(kMagic, *bytes);
  if (!body) return Damaged(path);
  WireReader reader(*body);
  Directories read;
  std::uint64_t voter = 0;
  std::uint8_t stage = 0;
  std::uint16_t count = 0;
  const bool head = reader.Fixed(read.owner_.cluster_id) && reader.Fixed(voter) &&
                    reader.Fixed(read.own_) && reader.Fixed(stage) && reader.Fixed(count);
  if (!head || read.own_ == 0 || stage > 2 || reader.left() != count * kVoterSize) {
    return Damaged(path);
  }
  for (std::uint16_t i = 0; i < count; ++i) {
    std::uint64_t other = 0;
    std::uint64_t id = 0;
    if (!reader.Fixed(other) || !reader.Fixed(id)) return Damaged(path);
    read.others_[NodeId(other)] = id;
  }
  read.disk_ = &disk;
  read.folder_ = folder;
  read.owner_.voter = NodeId(voter);
  read.stage_ = static_cast<Stage>(stage);
  return std::optional<Directories>(std::move(read));
}

StatusOr<std::optional<Directories>> Directories::Load(io::Disk& disk, const std::string& folder,
                                                       const Owner& owner) {
  COPPICE_ASSIGN_OR_RETURN(std::optional<Directories> found, Read(disk, folder));
  if (!found || found->owner_ == owner) return found;
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      fmt::format("{} belongs to member {:x} of cluster {:x}, not to member {:x} of cluster {:x}: "
                  "use the flags of this directory's first start, or another --data-dir",
                  FileIn(folder), found->owner_.voter.value(), found->owner_.cluster_id,
                  owner.voter.value(), owner.cluster_id));
}

StatusOr<std::optional<Directories::Owner>> Directories::OwnerOf(io::Disk& disk,
                                                                 const std::string& folder) {
  COPPICE_ASSIGN_OR_RETURN(const std::optional<Directories> found, Read(disk, folder));
  return found ? std::optional<Owner>(found->owner_) : std::nullopt;
}

StatusOr<Directories> Directories::Make(io::Disk& disk, const std::string& folder,
                                        const Owner& owner, std::uint64_t id) {
  Directories made;
  made.disk_ = &disk;
  made.folder_ = folder;
  made.owner_ = owner;
  made.own_ = id;
  COPPICE_RETURN_IF_ERROR(made.Save(Stage::kAsking, {}));
  return made;
}

Status Directories::MissingFrom(const std::string& folder) {
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      fmt::format("{} is missing, but this voter has a log: put it back, or replace the member",
                  FileIn(folder)));
}

// A first set of this many and the voter itself, and a second one, have more voters in both than
// may lose their disks.
int Directories::Enough(int voters) {
  const int may_fail = (voters - 1) / 2;
  return (voters + may_fail) / 2;
}

Status Directories::SetStage(Stage stage) {
  if (disk_ == nullptr || stage == stage_) return OkStatus();
  return Save(stage, others_);
}

StatusOr<std::uint64_t> Directories::Meet(NodeId voter, std::uint64_t id) {
  if (const auto it = others_.find(voter); it != others_.end()) {
    return COPPICE_MUTANT(kListenToAmnesiac) ? id : it->second;
  }
  std::map<NodeId, std::uint64_t> others = others_;
  others[voter] = id;
  COPPICE_RETURN_IF_ERROR(Save(stage_, others));
  return id;
}

Status Directories::Save(Stage stage, const std::map<NodeId, std::uint64_t>& others) {
  if (in_doubt_) {
    return MakeStatus(
        StatusCode::kInternal,
        fmt::format("an earlier sync of {} failed: repair the disk, then restart this voter",
                    FileIn(folder_)));
  }
  std::string body;
  PutLe(body, owner_.cluster_id);
  PutLe(body, owner_.voter.value());
  PutLe(body, own_);
  PutLe(body, static_cast<std::uint8_t>(stage));
  PutLe(body, static_cast<std::uint16_t>(others.size()));
  for (const auto& [voter, id] : others) {
    PutLe(body, voter.value());
    PutLe(body, id);
  }
  const std::string path = FileIn(folder_);
  COPPICE_ASSIGN_OR_RETURN(auto file, disk_->Open(path + ".new", io::Disk::Mode::kCreate));
  COPPICE_RETURN_IF_ERROR(file->Truncate(0));  // what a start that was cut short left
  COPPICE_RETURN_IF_ERROR(file->WriteAt(0, WithChecksum(kMagic, body)));
  in_doubt_ = true;
  COPPICE_RETURN_IF_ERROR(file->Sync());
  COPPICE_RETURN_IF_ERROR(disk_->Rename(path + ".new", path));
  COPPICE_RETURN_IF_ERROR(disk_->SyncDirectory(folder_));
  in_doubt_ = false;
  stage_ = stage;
  others_ = others;
  return OkStatus();
}

void TellRemoved(io::Connection& connection) {
  SendKnownAs(kRemovedVoter, connection);
  connection.Close(
      MakeStatus(StatusCode::kFailedPrecondition, "the voter was removed from the cluster"));
}

void Greet(Directories& directories, io::Connection& connection) {
  const std::optional<std::uint64_t> known = KnownAs(directories, connection);
  if (!known) return;
  SendKnownAs(*known, connection);
  if (*known != connection.peer().directory_id) Refuse(connection);
}

bool Recognize(Directories& directories, io::Connection& connection) {
  const std::optional<std::uint64_t> known = KnownAs(directories, connection);
  if (!known || *known == connection.peer().directory_id) return known.has_value();
  SendKnownAs(*known, connection);
  Refuse(connection);
  return false;
}

std::optional<std::uint64_t> ReadKnownAs(const io::Frame& frame) {
  if (frame.type != io::FrameType::kKnownAs || frame.payload.size() != 8) return std::nullopt;
  return GetLe<std::uint64_t>(frame.payload.data());
}

}  // namespace coppice::voter
