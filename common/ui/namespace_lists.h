#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/ui/figures.h"

namespace coppice::ui {

// Two namespaces of which the outer one contains the inner one by accident.
struct NamespaceOverlap {
  struct Side {
    std::string name;
    std::set<std::uint64_t> lists;  // the digests of those that have it
  };
  Side outer;
  Side inner;
};

struct NamespaceOverlaps {
  static constexpr std::size_t kListedMax = 5;

  std::size_t count = 0;                 // of inner namespaces
  std::vector<NamespaceOverlap> listed;  // the first of them, each with its shortest outer one
  std::size_t uncompared = 0;            // lists that were over the memory limit
};

// NamespaceLists caches the namespaces of nodes. A node can have a thousand, and they never change
// while it runs. So its figures carry only a digest, and the list goes only to a peer that lacks
// it. Nodes with equal namespaces share a list. Pure. Thread: one, or any if it is only read.
class NamespaceLists {
 public:
  static constexpr std::size_t kBytesMax = 8U << 20;
  // A sample takes one list, or as many as fit in this. The others follow in later samples.
  static constexpr std::size_t kSampleBytes = 256U << 10;

  // Returns the digest of the new list, or 0 if there are no `names`.
  std::uint64_t AddOwn(const std::set<std::string>& names);
  // Beyond kBytesMax, keeps the list without its names, so that it is not sent again and again.
  void Add(NamespaceList list);
  // Forgets all other lists.
  void Retain(const std::set<std::uint64_t>& digests);

  bool Has(std::uint64_t digest) const { return lists_.contains(digest); }
  // Returns a request for figures, and for the lists that are not here.
  FiguresRequest Request(bool with_proxies) const;
  // Adds a list to the answer to `request`, unless the asker or the answer has it.
  void Offer(std::uint64_t digest, const FiguresRequest& request, Sample& answer) const;

  // Compares the lists only if they have changed. The result is valid until they do.
  const NamespaceOverlaps& FindOverlaps();

 private:
  std::map<std::uint64_t, NamespaceList> lists_;
  std::size_t bytes_ = 0;
  std::optional<NamespaceOverlaps> overlaps_;
};

}  // namespace coppice::ui
