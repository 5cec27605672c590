#include "common/mvcc/deletes/key_revisions.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <span>

#include "common/base/coding.h"
#include "common/base/mutant.h"

namespace coppice::mvcc {
namespace {

constexpr int kRankMax = 255;
constexpr float kRanksPerBit = 4;

std::uint16_t SharedPrefixSize(std::string_view a, std::string_view b) {
  using Word = std::uint64_t;
  const std::size_t size = std::min(a.size(), b.size());
  std::size_t i = 0;
  while (i + sizeof(Word) <= size && GetLe<Word>(&a[i]) == GetLe<Word>(&b[i])) i += sizeof(Word);
  while (i < size && a[i] == b[i]) ++i;
  return static_cast<std::uint16_t>(i);
}

// The boundaries form a trie, and `shared` has the depth at which each parts from the next. A rank
// measures how many bits choose that branch from the root. Ranks thus rise with the number of keys
// under a prefix and not with its length, so one busy prefix cannot crowd out the others.
void RankBranches(std::span<const std::uint16_t> shared, float bits,
                  std::span<std::uint8_t> ranks) {
  if (shared.empty()) return;
  const std::uint16_t depth = std::ranges::min(shared);
  bits += std::log2(static_cast<float>(1 + std::ranges::count(shared, depth)));
  const int rank = std::min(static_cast<int>(bits * kRanksPerBit), kRankMax);
  for (std::size_t begin = 0, i = 0; i <= shared.size(); ++i) {
    if (i < shared.size() && shared[i] != depth) continue;
    if (i < shared.size()) ranks[i] = static_cast<std::uint8_t>(rank);
    RankBranches(shared.subspan(begin, i - begin), bits, ranks.subspan(begin, i - begin));
    begin = i + 1;
  }
}

}  // namespace

std::string_view KeyRevisions::key(std::size_t i) const {
  const std::uint32_t begin = i == 0 ? 0 : ends_[i - 1];
  return {keys_.data() + begin, ends_[i] - begin};
}

std::size_t KeyRevisions::CountBelow(std::string_view bound) const {
  const auto below = [&](const std::uint32_t& end) {
    return key(static_cast<std::size_t>(&end - ends_.data())) < bound;
  };
  return static_cast<std::size_t>(std::ranges::partition_point(ends_, below) - ends_.begin());
}

void KeyRevisions::Append(std::string_view key, Revision revision) {
  if (revision == (revisions_.empty() ? 0 : revisions_.back())) return;
  keys_.append(key);
  ends_.push_back(static_cast<std::uint32_t>(keys_.size()));
  revisions_.push_back(revision);
}

void KeyRevisions::RemoveLast() {
  keys_.resize(keys_.size() - key(size() - 1).size());
  ends_.pop_back();
  revisions_.pop_back();
}

void KeyRevisions::Reserve(std::size_t key_bytes, std::size_t boundaries) {
  keys_.reserve(key_bytes);
  ends_.reserve(boundaries);
  revisions_.reserve(boundaries);
}

void KeyRevisions::Add(std::string_view added, Revision revision) {
  const std::string_view begin = added.substr(0, kKeyBytesMax);
  // The previous key may have been cut to the same bytes, or end where this one begins.
  while (size() > 0 && key(size() - 1) > begin) RemoveLast();
  if (size() > 0) revision = std::max(revision, revisions_.back());
  if (size() > 0 && key(size() - 1) == begin) RemoveLast();
  Append(begin, revision);
  if (begin.size() < kKeyBytesMax) {
    Append(begin, 0);
    keys_.push_back('\0');
    ++ends_.back();
  } else if (const std::size_t last = begin.find_last_not_of('\xff'); last != begin.npos) {
    Append(begin.substr(0, last + 1), 0);
    keys_.back() = static_cast<char>(keys_.back() + 1);
  }
}

Revision KeyRevisions::Highest(const KeyRange& range) const {
  std::size_t first = CountBelow(range.begin);
  if (first > 0 && (first == size() || key(first) != range.begin)) --first;
  const std::size_t end = range.unbounded ? size() : CountBelow(range.end);
  Revision highest = 0;
  for (std::size_t i = first; i < end; ++i) highest = std::max(highest, revisions_[i]);
  return highest;
}

KeyRevisions KeyRevisions::Merge(const KeyRevisions& a, const KeyRevisions& b) {
  KeyRevisions out;
  out.Reserve(a.keys_.size() + b.keys_.size(), a.size() + b.size());
  Revision of_a = 0;
  Revision of_b = 0;
  for (std::size_t i = 0, j = 0; i < a.size() || j < b.size();) {
    const int order = i == a.size() ? 1 : j == b.size() ? -1 : a.key(i).compare(b.key(j));
    const std::string_view key = order <= 0 ? a.key(i) : b.key(j);
    if (order <= 0) of_a = a.revisions_[i++];
    if (order >= 0) of_b = b.revisions_[j++];
    out.Append(key, std::max(of_a, of_b));
  }
  return out;
}

// A gap is a range with a lower revision than one of its neighbours. Returns the first boundary of
// each, best first.
std::vector<std::uint32_t> KeyRevisions::GapsByRank() const {
  std::vector<std::uint16_t> shared(size() - 1);
  for (std::size_t i = 0; i < shared.size(); ++i) shared[i] = SharedPrefixSize(key(i), key(i + 1));
  std::vector<std::uint8_t> ranks(shared.size());
  RankBranches(shared, 0, ranks);
  std::array<std::vector<std::uint32_t>, kRankMax + 1> of_rank;
  for (std::uint32_t i = 0; i < ranks.size(); ++i) {
    if (revisions_[i] < revisions_[i + 1] || (i > 0 && revisions_[i] < revisions_[i - 1])) {
      of_rank[ranks[i]].push_back(i);
    }
  }
  std::vector<std::uint32_t> gaps;
  for (const auto& some : of_rank) gaps.insert(gaps.end(), some.begin(), some.end());
  return gaps;
}

KeyRevisions KeyRevisions::Coarsened(std::size_t bytes_max, const HasKey& has_key) const {
  if (bytes() <= bytes_max) return *this;
  std::vector<bool> with_key(size());
  for (std::size_t i = 0; i + 1 < size(); ++i) with_key[i] = has_key(key(i), key(i + 1));
  std::vector<bool> kept(size());
  std::size_t kept_count = 0;
  std::size_t kept_bytes = 0;
  const auto keep = [&](std::size_t i) {
    if (kept[i]) return;
    kept[i] = true;
    ++kept_count;
    kept_bytes += key(i).size() + kBoundaryBytes;
  };
  const std::vector<std::uint32_t> gaps = GapsByRank();
  const auto keep_gaps = [&](std::size_t until_bytes, bool needs_key) {
    for (auto gap = gaps.begin(); gap != gaps.end() && kept_bytes < until_bytes; ++gap) {
      if (needs_key && !with_key[*gap]) continue;
      keep(*gap);
      keep(*gap + 1);
    }
  };
  keep(0);
  keep(size() - 1);
  keep_gaps(bytes_max / 2, /*needs_key=*/false);
  keep_gaps(bytes_max, /*needs_key=*/true);
  keep_gaps(bytes_max, /*needs_key=*/false);

  KeyRevisions out;
  out.Reserve(kept_bytes - kept_count * kBoundaryBytes, kept_count);
  for (std::size_t i = 0; i < size();) {
    const std::string_view begin = key(i);
    Revision revision = revisions_[i];
    while (++i < size() && !kept[i]) {
      revision = COPPICE_MUTANT(kMergeToOlderDelete) ? std::min(revision, revisions_[i])
                                                     : std::max(revision, revisions_[i]);
    }
    out.Append(begin, revision);
  }
  return out;
}

std::string KeyRevisions::Encode(std::size_t first, std::size_t count) const {
  std::string out;
  for (std::size_t i = first; i < std::min(first + count, size()); ++i) {
    PutVarint(out, key(i).size());
    out.append(key(i));
    PutVarint(out, static_cast<std::uint64_t>(revisions_[i]));
  }
  return out;
}

bool KeyRevisions::AppendEncoded(std::string_view bytes) {
  for (WireReader in(bytes); !in.done();) {
    std::string_view boundary;
    std::uint64_t revision = 0;
    if (!in.Bytes(boundary) || !in.Varint(revision) || revision > INT64_MAX) return false;
    if (boundary.size() > kKeyBytesMax || (size() > 0 && boundary <= key(size() - 1))) return false;
    Append(boundary, static_cast<Revision>(revision));
  }
  return true;
}

}  // namespace coppice::mvcc
