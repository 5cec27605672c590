#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/mvcc_types/key_range.h"

namespace coppice::mvcc {

// KeyRevisions maps every possible key to a revision. It is a sorted list of boundaries, each with
// the revision of the keys from there to the next boundary. Keys before the first have 0.
// No operation lowers a key's revision. Pure.
class KeyRevisions {
 public:
  // A key of at least this size stands for all keys that begin with the same bytes.
  static constexpr std::size_t kKeyBytesMax = 256;
  // Says whether a live key lies in [begin, end). The ranges are asked for in ascending order.
  using HasKey = std::function<bool(std::string_view begin, std::string_view end)>;

  // Raises the revision of `key`, which must be above all keys that were added before.
  void Add(std::string_view key, Revision revision);
  Revision Highest(const KeyRange& range) const;
  // Gives each key the higher of its two revisions.
  static KeyRevisions Merge(const KeyRevisions& a, const KeyRevisions& b);
  // Joins neighbouring ranges until about `bytes_max` are left. It keeps the gaps that watches most
  // likely cover: those high in the hierarchy of prefixes, and those with a live key.
  KeyRevisions Coarsened(std::size_t bytes_max, const HasKey& has_key) const;

  // Encodes `count` boundaries from `first` on, or as many as there are.
  std::string Encode(std::size_t first, std::size_t count) const;
  // Appends encoded boundaries. Returns false if they are malformed or out of order.
  bool AppendEncoded(std::string_view bytes);

  std::size_t size() const { return ends_.size(); }
  std::size_t bytes() const { return keys_.size() + kBoundaryBytes * size(); }

 private:
  static constexpr std::size_t kBoundaryBytes = sizeof(std::uint32_t) + sizeof(Revision);

  std::string_view key(std::size_t i) const;
  std::size_t CountBelow(std::string_view key) const;
  void Append(std::string_view key, Revision revision);
  void RemoveLast();
  void Reserve(std::size_t key_bytes, std::size_t boundaries);
  std::vector<std::uint32_t> GapsByRank() const;

  std::string keys_;
  std::vector<std::uint32_t> ends_;  // of each boundary's key in keys_
  std::vector<Revision> revisions_;
};

}  // namespace coppice::mvcc
