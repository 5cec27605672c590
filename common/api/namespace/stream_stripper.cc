#include "common/api/namespace/stream_stripper.h"

#include <algorithm>

#include "common/api/namespace/rewrite.h"

namespace coppice::api {
namespace {

constexpr std::size_t kFieldHeadBytesMax = std::size_t{2} * kVarintSizeMax;
// No response with keys has this field. Its tag takes one byte, like those of the keys.
constexpr std::uint32_t kUnknownTag = WireTag(15, WireType::kBytes);

// Appends a tag of one byte, and a length that takes `width` bytes even if it needs fewer.
void PutWideHead(std::string& out, std::uint32_t tag, std::uint64_t size, std::size_t width) {
  out += static_cast<char>(tag);
  for (; width > 0; --width, size >>= 7) {
    out += static_cast<char>((size & 0x7f) | (width > 1 ? 0x80 : 0));
  }
}

// Appends a field of `bytes` in all, which is at least 2.
void PutFiller(std::string& out, std::uint32_t tag, std::size_t bytes) {
  const auto width = static_cast<std::size_t>(VarintSize(bytes));
  PutWideHead(out, tag, bytes - 1 - width, width);
  out.append(bytes - 1 - width, '\0');
}

}  // namespace

// The tag and length of a length-delimited field.
struct StreamStripper::Head {
  std::uint32_t tag = 0;
  std::uint64_t value_bytes = 0;
  std::size_t bytes = 0;
};

bool StreamStripper::Append(std::string_view part, std::string& out) {
  std::string joined;
  if (!held_.empty()) {
    joined.swap(held_);
    part = joined.append(part);
  }
  while (!part.empty()) {
    auto taken = static_cast<std::size_t>(std::min<std::uint64_t>(left_, part.size()));
    left_ -= taken;
    if (taken == 0) {
      taken = BeginField(part, out);
    } else if (blanks_) {
      out.append(taken, '\0');
    } else {
      out.append(part.substr(0, taken));
    }
    if (taken == 0) break;
    offset_ += taken;
    part.remove_prefix(taken);
  }
  held_ = part;
  return held_.size() <= kFieldHeadBytesMax + prefix_.size();
}

// Returns how many bytes it has converted, or 0 if it needs more.
std::size_t StreamStripper::BeginField(std::string_view data, std::string& out) {
  while (offset_ >= levels_.back().end) levels_.pop_back();
  WireReader reader(data);
  std::uint32_t number = 0;
  WireType type{};
  Head head;
  if (!reader.Tag(number, type)) return 0;
  if (type == WireType::kBytes ? !reader.Varint(head.value_bytes) : !reader.Skip(type)) return 0;
  head.tag = WireTag(number, type);
  head.bytes = data.size() - reader.left();
  const KeyLayout::Field* const field = levels_.back().layout->Find(head.tag);
  blanks_ = false;
  if (field == nullptr) {
    left_ = head.value_bytes;
  } else if (field->kind == KeyLayout::Kind::kMessage) {
    levels_.push_back({field->nested, offset_ + head.bytes + head.value_bytes});
  } else {
    return BeginKey(head, field->kind, data.substr(head.bytes), out);
  }
  out.append(data.substr(0, head.bytes));
  return head.bytes;
}

std::size_t StreamStripper::BeginKey(const Head& head, KeyLayout::Kind kind, std::string_view data,
                                     std::string& out) {
  const auto needed =
      static_cast<std::size_t>(std::min<std::uint64_t>(head.value_bytes, prefix_.size() + 1));
  if (data.size() < needed) return 0;
  std::size_t width = head.bytes - 1;
  if (!IsInNamespace(prefix_, data.substr(0, needed))) {
    PutWideHead(out, kUnknownTag, head.value_bytes, width);
    left_ = head.value_bytes;
    blanks_ = true;
    return head.bytes;
  }
  if (prefix_.size() == 1) {
    ++width;  // no field is that small
  } else {
    // A parser keeps the last value of a field that is not repeated.
    PutFiller(out, kind == KeyLayout::Kind::kKey ? head.tag : kUnknownTag, prefix_.size());
  }
  left_ = head.value_bytes - prefix_.size();
  PutWideHead(out, head.tag, left_, width);
  return head.bytes + prefix_.size();
}

}  // namespace coppice::api
