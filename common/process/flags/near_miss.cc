#include "common/process/flags/near_miss.h"

#include <algorithm>
#include <cstddef>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "common/base/status.h"

namespace coppice::process {
namespace {

std::string LettersOf(std::string_view name) {
  std::string letters = absl::AsciiStrToLower(ToAbsl(name));
  std::erase_if(letters, [](unsigned char c) { return !absl::ascii_isalnum(c); });
  return letters;
}

// The recursion is at most `edits` deep.
bool IsWithinEdits(std::string_view a, std::string_view b, int edits) {
  while (!a.empty() && !b.empty() && a.front() == b.front()) {
    a.remove_prefix(1);
    b.remove_prefix(1);
  }
  if (a.empty() || b.empty()) return a.size() + b.size() <= static_cast<std::size_t>(edits);
  if (edits == 0) return false;
  const auto skipping = [&](std::size_t of_a, std::size_t of_b) {
    return IsWithinEdits(a.substr(of_a), b.substr(of_b), edits - 1);
  };
  const bool swapped = a.size() > 1 && b.size() > 1 && a[0] == b[1] && a[1] == b[0];
  return skipping(1, 0) || skipping(0, 1) || skipping(1, 1) || (swapped && skipping(2, 2));
}

using NameWords = std::vector<std::string>;

NameWords WordsOfName(std::string_view name) {
  return absl::StrSplit(ToAbsl(name), absl::ByAnyChar("-_."), absl::SkipEmpty());
}

bool ContainsInOrder(const NameWords& all, const NameWords& some) {
  auto next = some.begin();
  for (const std::string& word : all) {
    if (next != some.end() && word == *next) ++next;
  }
  return next == some.end();
}

}  // namespace

std::string_view FindNearMiss(std::string_view given, std::span<const std::string> names) {
  constexpr std::size_t kLongName = 10;
  const std::string letters = LettersOf(given);
  for (int edits = 0; edits <= 2; ++edits) {
    for (const std::string& name : names) {
      const std::string known = LettersOf(name);
      if (edits == 2 && known.size() < kLongName) continue;
      if (IsWithinEdits(letters, known, edits)) return name;
    }
  }
  return {};
}

bool DiffersByARealWord(std::string_view given, std::string_view name) {
  // These are pairs because --trusted-crt-file, for one, does mean --trusted-ca-file.
  static constexpr std::pair<std::string_view, std::string_view> kLookalikes[] = {
      {"auth", "auto"}, {"ca", "crl"},  {"cert", "crl"},  {"cores", "cors"},
      {"crt", "crl"},   {"csr", "crl"}, {"path", "auth"}, {"url", "crl"}};
  const NameWords known = WordsOfName(name);
  return std::ranges::any_of(kLookalikes, [&](const auto& pair) {
    NameWords words = WordsOfName(given);
    const auto found = std::ranges::find(words, pair.first);
    if (found == words.end()) return false;
    *found = pair.second;
    return words == known;
  });
}

bool HasTheWordsOf(std::string_view given, std::string_view name) {
  const NameWords words = WordsOfName(given);
  const NameWords known = WordsOfName(name);
  if (words.size() < 2) return false;
  return ContainsInOrder(known, words) ||
         (known.size() > 2 && words.size() == known.size() + 1 && ContainsInOrder(words, known));
}

}  // namespace coppice::process
