#include "common/ui/namespace_lists.h"

#include <algorithm>
#include <functional>
#include <string_view>
#include <utility>

#include "common/api/namespace/overlap.h"

namespace coppice::ui {
namespace {

using ListsByDigest = std::map<std::uint64_t, NamespaceList>;

std::size_t BytesOf(const NamespaceList& list) {
  std::size_t bytes = 0;
  for (const std::string& name : list.names()) bytes += sizeof(std::string) + name.size();
  return bytes;
}

NamespaceOverlap::Side SideOf(std::string_view name, const ListsByDigest& lists) {
  NamespaceOverlap::Side side{std::string(name), {}};
  for (const auto& [digest, list] : lists) {
    if (std::find(list.names().begin(), list.names().end(), name) != list.names().end())
      side.lists.insert(digest);
  }
  return side;
}

NamespaceOverlaps CompareLists(const ListsByDigest& lists) {
  NamespaceOverlaps overlaps;
  std::vector<std::string_view> names;
  for (const auto& [digest, list] : lists) {
    names.insert(names.end(), list.names().begin(), list.names().end());
    if (list.names().empty()) ++overlaps.uncompared;
  }
  if (std::ranges::all_of(names, api::EndsWithSeparator)) return overlaps;
  std::ranges::sort(names);
  names.erase(std::unique(names.begin(), names.end()), names.end());
  // In this order, a name is directly followed by all that it contains.
  std::vector<std::string_view> enclosing;
  for (const std::string_view inner : names) {
    while (!enclosing.empty() && !inner.starts_with(enclosing.back())) enclosing.pop_back();
    const auto outer = std::ranges::find_if(
        enclosing, [inner](std::string_view each) { return api::ContainsByAccident(each, inner); });
    if (outer != enclosing.end() && ++overlaps.count <= NamespaceOverlaps::kListedMax) {
      overlaps.listed.push_back({SideOf(*outer, lists), SideOf(inner, lists)});
    }
    enclosing.push_back(inner);
  }
  return overlaps;
}

}  // namespace

std::uint64_t NamespaceLists::AddOwn(const std::set<std::string>& names) {
  if (names.empty()) return 0;
  NamespaceList list;
  for (const std::string& name : names) list.add_names(name);
  // Only the owner computes a digest, so builds need not agree on the function.
  const std::uint64_t digest =
      std::max<std::uint64_t>(std::hash<std::string>()(list.SerializeAsString()), 1);
  list.set_digest(digest);
  Add(std::move(list));
  return digest;
}

void NamespaceLists::Add(NamespaceList list) {
  const std::uint64_t digest = list.digest();
  if (digest == 0 || Has(digest)) return;
  if (bytes_ + BytesOf(list) > kBytesMax) {
    list = NamespaceList();
    list.set_digest(digest);
  }
  bytes_ += BytesOf(list);
  lists_.emplace(digest, std::move(list));
  overlaps_.reset();
}

void NamespaceLists::Retain(const std::set<std::uint64_t>& digests) {
  const auto unused = [&digests](const auto& each) { return !digests.contains(each.first); };
  if (std::erase_if(lists_, unused) == 0) return;
  // These are fetched again, because they may fit now.
  std::erase_if(lists_, [](const auto& each) { return each.second.names().empty(); });
  bytes_ = 0;
  for (const auto& [digest, list] : lists_) bytes_ += BytesOf(list);
  overlaps_.reset();
}

FiguresRequest NamespaceLists::Request(bool with_proxies) const {
  FiguresRequest request;
  request.set_with_proxies(with_proxies);
  request.set_with_namespaces(true);
  for (const auto& [digest, list] : lists_) request.add_known_namespaces(digest);
  return request;
}

void NamespaceLists::Offer(std::uint64_t digest, const FiguresRequest& request,
                           Sample& answer) const {
  const auto& known = request.known_namespaces();
  if (!Has(digest) || !request.with_namespaces()) return;
  if (std::find(known.begin(), known.end(), digest) != known.end()) return;
  std::size_t bytes = 0;
  for (const NamespaceList& list : answer.namespaces()) {
    if (list.digest() == digest) return;
    bytes += BytesOf(list);
  }
  const NamespaceList& list = lists_.at(digest);
  if (bytes == 0 || bytes + BytesOf(list) <= kSampleBytes) *answer.add_namespaces() = list;
}

const NamespaceOverlaps& NamespaceLists::FindOverlaps() {
  if (!overlaps_) overlaps_ = CompareLists(lists_);
  return *overlaps_;
}

}  // namespace coppice::ui
