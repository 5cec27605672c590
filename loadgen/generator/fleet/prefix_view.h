#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "common/base/ids.h"

namespace coppice::loadgen {

// PrefixView is what an agent knows of a prefix from its list and its watch. Every put raises a
// key's version by one, so the view finds missing events without knowing which puts succeeded.
//
// Pure. Keys are numbered from 0. For a number beyond those, only the order of events is checked.
class PrefixView {
 public:
  enum class Verdict : std::uint8_t { kNext, kGap, kRepeat };

  explicit PrefixView(std::size_t keys) : versions_(keys) {}

  // A watch resumes after this revision. It is 0 while the prefix has to be listed.
  Revision revision() const { return revision_; }
  bool Has(std::size_t key) const { return versions_[key] != 0; }

  void Clear() {
    revision_ = 0;
    std::fill(versions_.begin(), versions_.end(), 0);
  }
  void AddListed(std::size_t key, std::int64_t version) {
    if (key < versions_.size()) versions_[key] = static_cast<std::uint32_t>(version);
  }
  void EndList(Revision revision) { revision_ = revision; }

  // Takes an event. A deletion has version 0. An event that is out of order counts as a repeat.
  Verdict Apply(std::size_t key, std::int64_t version, Revision revision) {
    if (revision < revision_) return Verdict::kRepeat;
    const bool same_revision = std::exchange(revision_, revision) == revision;
    if (key >= versions_.size()) return Verdict::kNext;
    const auto now = static_cast<std::uint32_t>(version);
    const std::uint32_t before = std::exchange(versions_[key], now);
    if (same_revision && now == before) return Verdict::kRepeat;
    return (now == 0 ? before != 0 : now == before + 1) ? Verdict::kNext : Verdict::kGap;
  }

 private:
  Revision revision_ = 0;
  std::vector<std::uint32_t> versions_;  // 0: the key does not exist
};

}  // namespace coppice::loadgen
