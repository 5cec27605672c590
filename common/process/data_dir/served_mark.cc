#include "common/process/data_dir/served_mark.h"

#include <array>
#include <string_view>

#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/process/data_dir/rules_floor.h"

namespace coppice::process {
namespace {

constexpr std::uint64_t kServedMarkMagic = 0x316b72614d534301;  // includes the format's version
constexpr const char* kServedMarkFile = "/served.mark";
constexpr std::size_t kMarkIndexAt = 8;
constexpr std::size_t kMarkTermAt = 16;
constexpr std::size_t kMarkCrcAt = 24;
constexpr std::size_t kMarkBytes = 28;

std::array<char, kMarkBytes> EncodeMark(ServedMark::Position position, std::uint32_t store_crc) {
  std::array<char, kMarkBytes> bytes{};
  SetLe(bytes.data(), kServedMarkMagic);
  SetLe(bytes.data() + kMarkIndexAt, position.index.value());
  SetLe(bytes.data() + kMarkTermAt, position.term.value());
  SetLe(bytes.data() + kMarkCrcAt, Crc32c(store_crc, {bytes.data(), kMarkCrcAt}));
  return bytes;
}

}  // namespace

void ServedMark::Load() {
  if (COPPICE_MUTANT(kServeLastFlush)) return;
  const auto file = disk_.Open(folder_ + kServedMarkFile, io::Disk::Mode::kMustExist);
  std::string bytes;
  if (!file.ok() || !(*file)->ReadAt(0, kMarkBytes, bytes).ok()) return;
  const StatusOr<std::string> opening = StoreOpening(disk_, folder_);
  if (!opening.ok() || bytes.size() != kMarkBytes) return;
  const Position found{Index(GetLe<std::uint64_t>(bytes.data() + kMarkIndexAt)),
                       Term(GetLe<std::uint64_t>(bytes.data() + kMarkTermAt))};
  const auto expected = EncodeMark(found, Crc32c(0, *opening));
  if (bytes == std::string_view(expected.data(), expected.size())) recovered_ = found;
}

void ServedMark::Bind() {
  file_.reset();
  Set(position_);
}

void ServedMark::Set(Position position) {
  if (position.index < recovered_.index) position = recovered_;
  if (position == position_ && file_ != nullptr && !failing_) return;
  position_ = position;
  const Status status = Write();
  if (std::exchange(failing_, !status.ok()) || status.ok()) return;
  COPPICE_LOG(kWarn, "cannot write served.mark: {}; after a crash, this node may serve older data",
              MessageOf(status));
}

Status ServedMark::Write() {
  if (file_ == nullptr) {
    COPPICE_ASSIGN_OR_RETURN(const std::string opening, StoreOpening(disk_, folder_));
    store_crc_ = Crc32c(0, opening);
    COPPICE_ASSIGN_OR_RETURN(file_, disk_.Open(folder_ + kServedMarkFile, io::Disk::Mode::kCreate));
  }
  const auto bytes = EncodeMark(position_, store_crc_);
  return file_->WriteAt(0, {bytes.data(), bytes.size()});
}

}  // namespace coppice::process
