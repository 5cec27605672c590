#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/archive/target.h"
#include "common/io/disk/disk.h"

namespace coppice::learner {

// SegmentSpool is the directory of segments that wait for their upload, in numbered files. Nothing
// is synced: a segment has a checksum, and losing one costs a gap. It is a value, and `disk`
// outlives all copies. Thread: as `disk`; calls block.
class SegmentSpool {
 public:
  struct File {
    std::uint64_t number = 0;
    std::uint64_t bytes = 0;
  };
  struct Contents {
    std::vector<File> files;  // with consecutive numbers
    archive::Header first;    // of these files, if there are any
    archive::Header last;
    std::optional<archive::Name> base{};  // from NoteBase, if it is of the chain of `last`
  };

  // `location` identifies the archive that the segments are for.
  SegmentSpool(io::Disk& disk, const std::string& data_dir, std::string_view location);

  // Removes the segments for other archives, and those that a crash has torn or cut off.
  StatusOr<Contents> Recover() const;
  Status Write(std::uint64_t number, std::string_view object) const;
  // DataLoss if the file is missing or corrupt.
  StatusOr<archive::Object> Read(std::uint64_t number) const;
  void Remove(std::uint64_t number) const;
  // Tells the next process of the newest base, so that it need not list all and can miss this one.
  void NoteBase(const archive::Name& base) const;
  // UINT64_MAX if it is unknown.
  std::uint64_t FreeBytes() const;

 private:
  std::string PathOf(std::uint64_t number) const;
  std::string BasePath() const { return directory_ + "/" + prefix_ + "base"; }
  Status WriteFile(const std::string& path, std::string_view object) const;
  StatusOr<archive::Object> ReadFile(const std::string& path) const;

  io::Disk* disk_;
  std::string directory_;
  std::string prefix_;  // of the files' names
};

}  // namespace coppice::learner
