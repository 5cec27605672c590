#include "common/archive/object.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <functional>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/mvcc_types/stamp_entry.h"

namespace coppice::archive {
namespace {

constexpr std::string_view kObjectMagicText = "CopArch";  // the format's version follows
constexpr std::uint64_t kObjectMagic = 0x0168637241706f43;
constexpr std::array<std::string_view, 3> kKindFolders = {"base", "part", "log"};
constexpr std::size_t kLearnerFolderBytesMax = 64;

bool IsPlainInName(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
         c == '_';
}

// Returns the text up to `separator`, and removes both.
std::string_view TakeUntil(std::string_view& text, char separator) {
  const std::string_view piece = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(text.size(), piece.size() + 1));
  return piece;
}

std::uint64_t TakeHex(std::string_view& text, char separator) {
  const std::string_view digits = TakeUntil(text, separator);
  std::uint64_t value = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), value, 16);
  return value;
}

std::string BeginObject(const Header& header, std::size_t body_bytes) {
  std::string fields;
  PutBytesField(fields, 1, header.name.ToString());
  PutIntField(fields, 2, header.cluster_id);
  PutBytesField(fields, 3, replica::EncodeLineage(header.lineage));
  PutBytesField(fields, 4, header.previous);
  PutIntField(fields, 5, static_cast<std::uint64_t>(header.sealed));
  PutIntField(fields, 6, header.digest);
  PutBytesField(fields, 7, header.gap);
  PutBytesField(fields, 8, header.file_format);
  for (const mvcc::CheckpointFile& file : header.files) {
    std::string message;
    PutBytesField(message, 1, file.name);
    PutIntField(message, 2, file.size);
    PutMessageField(fields, 9, message);
  }
  if (header.hash) {
    std::string message;
    PutIntField(message, 1, header.hash->hash);
    PutIntField(message, 2, static_cast<std::uint64_t>(header.hash->compact_revision));
    PutMessageField(fields, 10, message);
  }
  PutIntField(fields, 11, header.log_cost);
  PutIntField(fields, 12, header.has_base ? 1 : 0);
  PutBytesField(fields, 13, header.doubts.Encode());
  std::string object;
  object.reserve(sizeof(kObjectMagic) + kVarintSizeMax + fields.size() + body_bytes + 4);
  PutLe(object, kObjectMagic);
  PutVarint(object, fields.size());
  object += fields;
  return object;
}

bool DecodeHeader(std::string_view fields, Header& header) {
  const std::optional<Name> name = Name::Parse(BytesFieldOf(fields, 1));
  if (!name) return false;
  header = {*name};
  const auto number = [&header](std::uint32_t field, std::uint64_t value) {
    if (field == 2) header.cluster_id = value;
    if (field == 5) header.sealed = static_cast<Micros>(value);
    if (field == 6) header.digest = static_cast<std::uint32_t>(value);
    if (field == 11) header.log_cost = value;
    if (field == 12) header.has_base = value != 0;
    return true;
  };
  return ForEachField(fields, number, [&header](std::uint32_t field, std::string_view bytes) {
    if (field == 3) return replica::DecodeLineage(bytes, header.lineage);
    if (field == 13) return header.doubts.Decode(bytes);
    if (field == 4) header.previous = bytes;
    if (field == 7) header.gap = bytes;
    if (field == 8) header.file_format = bytes;
    if (field == 9) {
      header.files.push_back({std::string(BytesFieldOf(bytes, 1)), VarintFieldOf(bytes, 2)});
      return mvcc::IsCheckpointFileName(header.files.back().name);
    }
    if (field == 10) {
      header.hash = {static_cast<std::uint32_t>(VarintFieldOf(bytes, 1)), header.name.revision,
                     static_cast<Revision>(VarintFieldOf(bytes, 2))};
    }
    return true;
  });
}

}  // namespace

Name Name::Part(std::uint64_t part) const {
  return {Kind::kPart, chain, last, through, part, revision, time};
}

std::string Name::ToString() const {
  return fmt::format("{}-{:016x}-{:x}-{:x}-{:x}", NameBefore(kind, chain, last), through, number,
                     revision, time);
}

std::optional<Name> Name::Parse(std::string_view text) {
  std::string_view rest = text;
  const auto* const folder = std::ranges::find(kKindFolders, TakeUntil(rest, '/'));
  const std::string_view learner = TakeUntil(rest, '/');
  if (folder == kKindFolders.end() || learner.empty()) return std::nullopt;
  Name name{static_cast<Kind>(folder - kKindFolders.begin()),
            ChainName(learner, TakeHex(rest, '/'))};
  name.last = Index(TakeHex(rest, '-'));
  name.through = static_cast<Micros>(TakeHex(rest, '-'));
  name.number = TakeHex(rest, '-');
  name.revision = static_cast<Revision>(TakeHex(rest, '-'));
  name.time = static_cast<Micros>(TakeHex(rest, '-'));
  const bool in_range = std::min({name.through, name.revision, name.time}) >= 0 &&
                        std::max(name.through, name.time) <= mvcc::kStampTimeMax &&
                        name.revision < INT64_MAX && name.last < Index(INT64_MAX);
  if (!in_range || name.ToString() != text) return std::nullopt;
  return name;
}

// A name that has to be changed gets its checksum, so that it stays unique.
std::string LearnerFolder(std::string_view learner) {
  std::string folder(learner.substr(0, kLearnerFolderBytesMax));
  if (folder == learner && std::ranges::all_of(folder, IsPlainInName)) return folder;
  folder.resize(std::min(folder.size(), kLearnerFolderBytesMax - 9));
  std::replace_if(folder.begin(), folder.end(), std::not_fn(IsPlainInName), '_');
  return fmt::format("{}_{:08x}", folder, Crc32c(0, learner));
}

std::string ChainName(std::string_view learner, std::uint64_t id) {
  return fmt::format("{}/{:016x}", LearnerFolder(learner), id);
}

std::string FolderOf(Kind kind, std::string_view below) {
  return fmt::format("{}/{}{}", kKindFolders.at(static_cast<std::size_t>(kind)), below,
                     below.empty() ? "" : "/");
}

std::string NameBefore(Kind kind, std::string_view chain, Index last) {
  return fmt::format("{}{:016x}", FolderOf(kind, chain), last.value());
}

std::string EncodeObject(const Header& header, std::span<const EntryPtr> entries) {
  std::size_t bytes = 0;
  for (const EntryPtr& entry : entries) bytes += entry->record().size();
  std::string object = BeginObject(header, bytes);
  for (const EntryPtr& entry : entries) object += entry->record();
  AppendChecksum(object);
  return object;
}

std::string EncodeObject(const Header& header, std::string_view bytes) {
  std::string object = BeginObject(header, bytes.size());
  object += bytes;
  AppendChecksum(object);
  return object;
}

Status DecodeObject(std::string_view object, Header& header, std::string_view& body) {
  if (object.size() >= sizeof(kObjectMagic) && object.starts_with(kObjectMagicText)) {
    const auto magic = GetLe<std::uint64_t>(object.data());
    if (magic > kObjectMagic && CheckedBody(magic, object)) {
      return MakeStatus(
          StatusCode::kFailedPrecondition,
          fmt::format("it has archive format {}, which needs a later release", magic >> 56));
    }
  }
  const std::optional<std::string_view> checked = CheckedBody(kObjectMagic, object);
  if (!checked) {
    return MakeStatus(StatusCode::kDataLoss, "it is truncated or corrupt: checksum mismatch");
  }
  WireReader reader(*checked);
  std::string_view fields;
  if (!reader.Bytes(fields) || !DecodeHeader(fields, header)) {
    return MakeStatus(StatusCode::kDataLoss, "its header is malformed");
  }
  reader.Raw(reader.left(), body);
  return OkStatus();
}

StatusOr<std::vector<EntryPtr>> DecodeEntries(const Header& header, std::string_view body) {
  std::vector<EntryPtr> entries;
  Index next(header.name.number);
  bool good = true;
  for (; good && !body.empty(); ++next) {
    EntryPtr& entry = entries.emplace_back();
    good = Entry::Read(body, entry) == RecordError::kOk && entry->index() == next;
  }
  if (good && next == header.name.last + 1) return entries;
  return MakeStatus(StatusCode::kDataLoss, "it does not have the entries that its name gives");
}

std::uint32_t ExtendDigest(std::uint32_t digest, const mvcc::EventBatch& batch) {
  for (const mvcc::Event& event : batch.events) digest = Crc32c(digest, event.record->encoded());
  return digest;
}

bool Contradict(const Header& a, const Header& b) {
  return a.cluster_id != b.cluster_id || replica::Diverge(a.lineage, b.lineage) ||
         replica::Diverge(b.lineage, a.lineage);
}

}  // namespace coppice::archive
