#include "common/node/snapshot/state_rows.h"

#include "common/base/coding.h"

namespace coppice::node {
namespace {

using Family = mvcc::KvEngine::Family;

constexpr std::uint64_t kPartIsLast = 1;
constexpr std::uint64_t kSenderSkips = 2;

bool ReadFamily(WireReader& reader, Family& family) {
  std::uint64_t number = 0;
  if (!reader.Varint(number) || number > static_cast<std::uint64_t>(Family::kMeta)) return false;
  family = static_cast<Family>(number);
  return true;
}

void PutBytes(std::string& out, std::string_view bytes) {
  PutVarint(out, bytes.size());
  out.append(bytes);
}

}  // namespace

std::string EncodeStateQuestion(const StateQuestion& question) {
  std::string out;
  PutVarint(out, question.snapshot);
  PutVarint(out, static_cast<std::uint64_t>(question.family));
  PutBytes(out, question.from);
  if (question.skip) PutVarint(out, *question.skip);
  if (!question.skip || question.index_bytes_max == 0) return out;
  PutVarint(out, question.index_bytes_max);
  if (question.disk_bytes_max != 0) PutVarint(out, question.disk_bytes_max);
  return out;
}

bool DecodeStateQuestion(std::string_view bytes, StateQuestion& question) {
  WireReader reader(bytes);
  std::string_view from;
  if (!reader.Varint(question.snapshot) || !ReadFamily(reader, question.family) ||
      !reader.Bytes(from)) {
    return false;
  }
  question.from = from;
  if (reader.done()) return true;
  std::uint64_t skip = 0;
  if (!reader.Varint(skip) || skip > StateQuestion::kSkipMax) return false;
  question.skip = skip;
  if (!reader.done() && !reader.Varint(question.index_bytes_max)) return false;
  return reader.done() || reader.Varint(question.disk_bytes_max);
}

void BeginStatePart(const StatePart& part, std::string& out) {
  PutVarint(out, part.snapshot);
  PutVarint(out, part.applied.value());
  PutVarint(out, part.term.value());
  PutVarint(out, (part.last ? kPartIsLast : 0) | (part.skips ? kSenderSkips : 0));
}

void AddStateRow(Family family, std::string_view key, std::string_view value, std::string& out) {
  PutVarint(out, static_cast<std::uint64_t>(family));
  PutBytes(out, key);
  PutBytes(out, value);
}

bool DecodeStatePart(std::string_view bytes, StatePart& part) {
  WireReader reader(bytes);
  std::uint64_t applied = 0;
  std::uint64_t term = 0;
  std::uint64_t flags = 0;
  if (!reader.Varint(part.snapshot) || !reader.Varint(applied) || !reader.Varint(term) ||
      !reader.Varint(flags)) {
    return false;
  }
  part.applied = Index(applied);
  part.term = Term(term);
  part.last = (flags & kPartIsLast) != 0;
  part.skips = (flags & kSenderSkips) != 0;
  while (!reader.done()) {
    Family family{};
    std::string_view key;
    std::string_view value;
    if (!ReadFamily(reader, family) || !reader.Bytes(key) || !reader.Bytes(value)) return false;
    part.rows.push_back({family, std::string(key), std::string(value)});
  }
  return true;
}

}  // namespace coppice::node
