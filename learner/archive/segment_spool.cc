#include "learner/archive/segment_spool.h"

#include <fmt/format.h>

#include <charconv>
#include <utility>

#include "common/base/crc32c.h"

namespace coppice::learner {

SegmentSpool::SegmentSpool(io::Disk& disk, const std::string& data_dir, std::string_view location)
    : disk_(&disk),
      directory_(data_dir + "/archive-spool"),
      prefix_(fmt::format("{:08x}-", Crc32c(0, location))) {}

std::string SegmentSpool::PathOf(std::uint64_t number) const {
  return fmt::format("{}/{}{:016x}", directory_, prefix_, number);
}

StatusOr<SegmentSpool::Contents> SegmentSpool::Recover() const {
  COPPICE_RETURN_IF_ERROR(disk_->CreateDirectories(directory_));
  COPPICE_ASSIGN_OR_RETURN(const std::vector<std::string> names, disk_->List(directory_));
  std::vector<File> files;
  for (const std::string& name : names) {
    const std::string path = fmt::format("{}/{}", directory_, name);
    if (path == BasePath()) continue;
    std::uint64_t number = 0;
    if (name.starts_with(prefix_)) {
      std::from_chars(name.data() + prefix_.size(), name.data() + name.size(), number, 16);
    }
    if (path != PathOf(number) || (!files.empty() && number != files.back().number + 1)) {
      disk_->Remove(path).IgnoreError();
      continue;
    }
    COPPICE_ASSIGN_OR_RETURN(const auto file, disk_->Open(path, io::Disk::Mode::kMustExist));
    files.push_back({number, file->Size().value_or(0)});
  }
  const auto first = files.empty() ? archive::Object() : Read(files.front().number);
  for (; !files.empty(); files.pop_back()) {
    const auto last = first.ok() ? Read(files.back().number) : first.status();
    if (last.ok()) {
      Contents contents{std::move(files), first->header, last->header};
      const auto base = ReadFile(BasePath());
      if (base.ok() && base->header.name.chain == last->header.name.chain) {
        contents.base = base->header.name;
      }
      return contents;
    }
    Remove(files.back().number);
  }
  return Contents();
}

Status SegmentSpool::Write(std::uint64_t number, std::string_view object) const {
  return WriteFile(PathOf(number), object);
}

void SegmentSpool::NoteBase(const archive::Name& base) const {
  WriteFile(BasePath(), archive::EncodeObject({base})).IgnoreError();
}

Status SegmentSpool::WriteFile(const std::string& path, std::string_view object) const {
  COPPICE_ASSIGN_OR_RETURN(const auto file, disk_->Open(path, io::Disk::Mode::kCreate));
  COPPICE_RETURN_IF_ERROR(file->Truncate(0));
  return file->WriteAt(0, object);
}

StatusOr<archive::Object> SegmentSpool::Read(std::uint64_t number) const {
  return ReadFile(PathOf(number));
}

StatusOr<archive::Object> SegmentSpool::ReadFile(const std::string& path) const {
  archive::Object object;
  std::string_view body;
  const auto file = disk_->Open(path, io::Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kResourceExhausted) return file.status();
  Status read = file.status();
  if (read.ok()) read = (*file)->ReadAt(0, (*file)->Size().value_or(0), object.bytes);
  if (read.ok()) read = archive::DecodeObject(object.bytes, object.header, body);
  if (read.ok()) return object;
  return MakeStatus(StatusCode::kDataLoss, fmt::format("{}: {}", path, MessageOf(read)));
}

void SegmentSpool::Remove(std::uint64_t number) const {
  disk_->Remove(PathOf(number)).IgnoreError();
}

std::uint64_t SegmentSpool::FreeBytes() const {
  return disk_->FreeBytes(directory_).value_or(UINT64_MAX);
}

}  // namespace coppice::learner
