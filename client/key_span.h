#pragma once

#include <string>
#include <string_view>

namespace coppice::client {

// The key that is below all others, and the range_end that is above them.
inline constexpr std::string_view kZeroKey{"\0", 1};

// KeySpan is a view of a request's key and range_end. The default is all keys.
struct KeySpan {
  std::string_view key = kZeroKey;
  std::string_view range_end = kZeroKey;  // empty: `key` alone

  bool Contains(std::string_view other) const {
    if (range_end.empty()) return other == key;
    return other >= key && (range_end == kZeroKey || other < range_end);
  }
  bool Covers(const KeySpan& other) const {
    if (!Contains(other.key)) return false;
    if (other.range_end.empty() || range_end == kZeroKey) return true;
    return other.range_end != kZeroKey && other.range_end <= range_end;
  }
  bool Overlaps(const KeySpan& other) const { return Contains(other.key) || other.Contains(key); }
};

template <typename Request>
KeySpan SpanOf(const Request& request) {
  return {request.key(), request.range_end()};
}

// PrefixRange owns the key and range_end of a prefix. The empty prefix is all keys.
class PrefixRange {
 public:
  explicit PrefixRange(const std::string& prefix)
      : key_(prefix.empty() ? kZeroKey : std::string_view(prefix)), range_end_(prefix) {
    while (range_end_.ends_with('\xff')) range_end_.pop_back();
    if (range_end_.empty()) {
      range_end_.push_back('\0');
    } else {
      range_end_.back() = static_cast<char>(static_cast<unsigned char>(range_end_.back()) + 1);
    }
  }

  const std::string& key() const { return key_; }
  const std::string& range_end() const { return range_end_; }

 private:
  std::string key_;
  std::string range_end_;
};

}  // namespace coppice::client
