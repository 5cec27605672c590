#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/entry.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/mvcc/checkpoint.h"
#include "common/mvcc/stamps/clock_doubts.h"
#include "common/mvcc/store.h"
#include "common/replica/lineage.h"

// The objects of an archive (docs/internals/formats.md). Times are microseconds since 1970, in UTC.
// Pure.
namespace coppice::archive {

// A segment ends with a whole batch of entries, so it can be far larger than usual.
constexpr std::size_t kObjectBytesMax = 512U << 20;

enum class Kind : std::uint8_t {
  kBase,     // describes a checkpoint of the store, and is written after its parts
  kPart,     // a piece of the checkpoint's files
  kSegment,  // contiguous log entries, or none
};

// Name identifies an object, and has all that is needed to plan a restore. The names of one kind
// and chain sort in the order of the log.
struct Name {
  Kind kind = Kind::kSegment;
  std::string chain{};  // "LEARNER/ID": one learner's record of the log, without a gap
  Index last{};
  // When it was made, by the learner's clock; of a segment with stamps, the last of them. It orders
  // names and ages objects, but decides no export.
  Micros through = 0;
  // Of a segment: its first index. Of a base: how many parts it has. Of a part: its number, from 0.
  std::uint64_t number = 0;
  Revision revision = 0;  // after `last`
  Micros time = 0;        // the newest stamp, or 0; `through` if a base's revision has no stamp

  bool has_entries() const { return kind == Kind::kSegment && Index(number) <= last; }
  Name Part(std::uint64_t part) const;  // of a base
  std::string ToString() const;
  // Accepts only what ToString returns.
  static std::optional<Name> Parse(std::string_view text);
  bool operator==(const Name&) const = default;
};

// The newest stamp up to the object's last entry, or 0 if its name has none.
inline Micros StampedTimeOf(const Name& name) {
  return name.kind != Kind::kSegment && name.time == name.through ? 0 : name.time;
}

// Turns a learner's name into the first half of its chains' names.
std::string LearnerFolder(std::string_view learner);
std::string ChainName(std::string_view learner, std::uint64_t id);
// `below` is a LearnerFolder, a ChainName or empty. The result ends with a slash.
std::string FolderOf(Kind kind, std::string_view below);
// Sorts after the names of the objects that end before `last`, and before all others.
std::string NameBefore(Kind kind, std::string_view chain, Index last);

// Header begins each object.
struct Header {
  Name name;
  std::uint64_t cluster_id = 0;
  replica::Lineage lineage{};
  std::string previous{};  // the name of the segment or part before it; empty if there is none
  // Of a segment:
  Micros sealed = 0;           // by the learner's clock, after it applied the entries
  std::uint32_t digest = 0;    // ExtendDigest over their events
  std::uint64_t log_cost = 0;  // of the log since the last base, as the learner counts it
  bool has_base = false;       // a base of its chain was complete when it was sealed
  mvcc::ClockDoubts doubts{};  // from all stamps of its chain so far
  // Of a base:
  std::string gap{};  // why the learner's previous chain ended
  std::string file_format{};
  std::vector<mvcc::CheckpointFile> files{};
  std::optional<mvcc::HistoryHash> hash{};
};

// The body is the records of `entries`, or `bytes`.
std::string EncodeObject(const Header& header, std::span<const EntryPtr> entries);
std::string EncodeObject(const Header& header, std::string_view bytes = {});
// `body` points into `object`. Errors: DataLoss, or FailedPrecondition for a later release's
// format.
Status DecodeObject(std::string_view object, Header& header, std::string_view& body);
// DataLoss unless the body has exactly the entries that the header names.
StatusOr<std::vector<EntryPtr>> DecodeEntries(const Header& header, std::string_view body);

// Continues a checksum of events. It is the same however the entries were batched.
std::uint32_t ExtendDigest(std::uint32_t digest, const mvcc::EventBatch& batch);

// Whether the two are proved to be of different clusters or histories.
bool Contradict(const Header& a, const Header& b);

}  // namespace coppice::archive
