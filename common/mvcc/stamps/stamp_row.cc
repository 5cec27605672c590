#include "common/mvcc/stamps/stamp_row.h"

#include "common/base/coding.h"

namespace coppice::mvcc {
namespace {

void PutStampAuthor(std::string& out, std::string_view source, std::string_view user) {
  std::string cut;
  if (user.size() > kStampUserBytesMax) user = cut = StampedUser(user);
  PutVarint(out, source.size());
  out += source;
  PutVarint(out, user.size());
  out += user;
}

bool ReadStampAuthor(WireReader& reader, Stamp& stamp) {
  std::string_view source;
  std::string_view user;
  if (!reader.Bytes(source) || !reader.Bytes(user)) return false;
  stamp.source = source;
  stamp.user = user;
  return true;
}

}  // namespace

std::string StampRowKey(std::int64_t row) {
  std::string key(kStampRowPrefix);
  PutBe64(key, static_cast<std::uint64_t>(row));
  return key;
}

std::string StampedUser(std::string_view user) {
  if (user.size() <= kStampUserBytesMax) return std::string(user);
  std::size_t size = kStampUserBytesMax;
  while (size > 0 && (user[size] & 0xc0) == 0x80) --size;  // within a UTF-8 character
  return std::string(user.substr(0, size)) + "...";
}

bool StampRow::Load(std::string_view bytes) {
  std::vector<Stamp> stamps;
  if (!DecodeStampRow(bytes, stamps)) return false;
  bytes_ = bytes;
  last_ = stamps.empty() ? 0 : stamps.back().revision;
  time_ = stamps.empty() ? 0 : stamps.back().time;
  return true;
}

void StampRow::Add(Revision revision, const StampTime& time, std::string_view source,
                   std::string_view user) {
  PutVarint(bytes_, static_cast<std::uint64_t>(revision - last_) << 1 | (time.clamped ? 1U : 0U));
  PutVarint(bytes_, static_cast<std::uint64_t>(time.time - time_));
  last_ = revision;
  time_ = time.time;
  const std::size_t end = bytes_.size();
  bytes_.push_back(0);
  PutStampAuthor(bytes_, source, user);
  // Any earlier occurrence of these bytes decodes to the same author.
  const std::string_view all = bytes_;
  const std::size_t earlier = all.substr(0, end).find(all.substr(end + 1));
  if (earlier == std::string_view::npos) return;
  bytes_.resize(end);
  PutVarint(bytes_, earlier + 1);
}

bool DecodeStampRow(std::string_view bytes, std::vector<Stamp>& out) {
  out.clear();
  Stamp stamp;
  for (WireReader reader(bytes); !reader.done();) {
    std::uint64_t step = 0;
    std::uint64_t elapsed = 0;
    std::uint64_t author = 0;
    if (!reader.Varint(step) || !reader.Varint(elapsed) || !reader.Varint(author)) return false;
    if (step < 2 || step >> 1 > static_cast<std::uint64_t>(INT64_MAX - stamp.revision) ||
        elapsed > static_cast<std::uint64_t>(kStampTimeMax - stamp.time) || author > bytes.size()) {
      return false;
    }
    stamp.revision += static_cast<Revision>(step >> 1);
    stamp.time += static_cast<Micros>(elapsed);
    stamp.clamped = (step & 1) != 0;
    WireReader earlier(bytes.substr(author == 0 ? 0 : author - 1));
    if (stamp.time == 0 || !ReadStampAuthor(author == 0 ? reader : earlier, stamp)) return false;
    if (!out.empty() && StampRowOf(stamp.revision) != StampRowOf(out[0].revision)) return false;
    out.push_back(stamp);
  }
  return true;
}

}  // namespace coppice::mvcc
