#include "common/api/namespace/rewrite.h"

#include <array>

#include "common/api/wire/wire_scan.h"

namespace coppice::api {
namespace {

constexpr std::string_view kToTheEnd("\0", 1);  // as a range_end

// Returns the first key after the namespace, or nothing if there is none.
std::string EndOfNamespace(std::string_view prefix) {
  std::string end(prefix.substr(0, prefix.find_last_not_of('\xff') + 1));
  if (!end.empty()) end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
  return end;
}

// Appends the tag and length of a field.
void PutFieldHead(std::string& out, std::uint32_t tag, std::size_t size) {
  std::array<char, std::size_t{2} * kVarintSizeMax> head{};
  const char* const end = WriteVarint(WriteVarint(head.data(), tag), size);
  out.append(head.data(), static_cast<std::size_t>(end - head.data()));
}

// Copies `message` to `out`, except for its keys, which `put_key(tag, kind, key)` appends. That
// returns false to give up.
template <typename PutKey>
bool RewriteKeys(const KeyLayout& layout, std::string_view message, int depth, std::string& out,
                 const PutKey& put_key) {
  const char* copied = message.data();
  FieldScanner fields(message, depth);
  for (const char* begin = copied; fields.Next(); begin = fields.position()) {
    const KeyLayout::Field* const field = layout.Find(fields.tag());
    if (field == nullptr) continue;
    if (begin != copied) out.append(copied, static_cast<std::size_t>(begin - copied));
    copied = fields.position();
    const std::string_view value = fields.bytes();
    if (field->kind != KeyLayout::Kind::kMessage) {
      if (!put_key(fields.tag(), field->kind, value)) return false;
      continue;
    }
    PutFieldHead(out, fields.tag(), value.size());
    const std::size_t body = out.size();
    if (depth == 0 || !RewriteKeys(*field->nested, value, depth - 1, out, put_key)) return false;
    const auto old_width = static_cast<std::size_t>(VarintSize(value.size()));
    const std::size_t size = out.size() - body;
    const auto width = static_cast<std::size_t>(VarintSize(size));
    if (width != old_width) out.replace(body - old_width, old_width, width, '\0');
    WriteVarint(out.data() + body - old_width, size);
  }
  out.append(message.substr(static_cast<std::size_t>(copied - message.data())));
  return !fields.failed();
}

}  // namespace

mvcc::KeyRange AddNamespace(std::string_view prefix, const mvcc::KeyRange& range) {
  mvcc::KeyRange full;
  full.begin = std::string(prefix).append(range.begin);
  full.end = range.unbounded ? EndOfNamespace(prefix) : std::string(prefix).append(range.end);
  full.unbounded = full.end.empty();
  return full;
}

mvcc::KeyRange KeysOfNamespace(std::string_view prefix) {
  return AddNamespace(prefix, {.begin = {}, .end = {}, .unbounded = true});
}

Rewritten AddNamespace(std::string_view prefix, const KeyLayout& layout, std::string_view request,
                       std::size_t bytes_max, std::string& out) {
  const auto put_key = [&](std::uint32_t tag, KeyLayout::Kind kind, std::string_view key) {
    if (key.empty()) {
      PutFieldHead(out, tag, 0);
    } else if (kind == KeyLayout::Kind::kRangeEnd && key == kToTheEnd) {
      const std::string end = EndOfNamespace(prefix);
      PutMessageField(out, tag >> 3, end.empty() ? kToTheEnd : end);
    } else {
      PutFieldHead(out, tag, prefix.size() + key.size());
      out.append(prefix).append(key);
    }
    return out.size() <= bytes_max;
  };
  const bool whole = RewriteKeys(layout, request, FieldScanner::kDepthMax, out, put_key);
  if (out.size() > bytes_max) return Rewritten::kTooLarge;
  return whole ? Rewritten::kOk : Rewritten::kMalformed;
}

bool StripNamespace(std::string_view prefix, const KeyLayout& layout, std::string_view response,
                    std::string& out) {
  const auto put_key = [&](std::uint32_t tag, KeyLayout::Kind /*kind*/, std::string_view key) {
    if (IsInNamespace(prefix, key)) {
      PutFieldHead(out, tag, key.size() - prefix.size());
      out.append(key.substr(prefix.size()));
    }
    return true;
  };
  // A key is nested a little deeper in a transaction's response than in its request.
  return RewriteKeys(layout, response, 2 * FieldScanner::kDepthMax, out, put_key);
}

}  // namespace coppice::api
