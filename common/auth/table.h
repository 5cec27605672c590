#pragma once

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

namespace coppice::auth {

// Table is an ordered map of users or roles by name. It keeps them in chunks, which a copy shares
// with its original until it changes them. Copying a table, changing one entry and finding that
// difference therefore each touch one chunk and one pointer per chunk, instead of every entry.
//
// A change invalidates all iterators. Thread: any may read a table that no longer changes. The
// original must stay alive while a copy changes, unless one thread owns both.
template <typename Entry>
class Table {
 public:
  // The key points to the name in the entry.
  using Item = std::pair<std::string_view, std::shared_ptr<const Entry>>;

 private:
  using Chunk = std::vector<Item>;  // ascending, and never empty
  static constexpr std::size_t kChunkItemsMax = 256;

 public:
  class Iterator {
   public:
    const Item& operator*() const { return (**chunk_)[position_]; }
    const Item* operator->() const { return &**this; }
    Iterator& operator++() {
      if (++position_ == (*chunk_)->size()) *this = {chunk_ + 1, 0};
      return *this;
    }
    bool operator==(const Iterator&) const = default;

   private:
    friend class Table;
    Iterator(const std::shared_ptr<Chunk>* chunk, std::size_t position)
        : chunk_(chunk), position_(position) {}

    const std::shared_ptr<Chunk>* chunk_;
    std::size_t position_;
  };

  Iterator begin() const { return {chunks_.data(), 0}; }
  Iterator end() const { return {chunks_.data() + chunks_.size(), 0}; }
  bool empty() const { return size_ == 0; }
  std::size_t size() const { return size_; }
  std::size_t bytes() const { return bytes_; }  // the sum of Entry::bytes

  Iterator find(std::string_view name) const {
    if (empty()) return end();
    const auto [chunk, position] = Locate(name);
    const Chunk& items = *chunks_[chunk];
    if (position == items.size() || items[position].first != name) return end();
    return {&chunks_[chunk], position};
  }
  bool contains(std::string_view name) const { return find(name) != end(); }

  // Replaces any entry of the same name.
  void insert(Item item) {
    erase(item.first);
    bytes_ += item.second->bytes;
    if (size_++ == 0) return chunks_.push_back(std::make_shared<Chunk>(1, item));
    const auto [chunk, position] = Locate(item.first);
    Chunk& items = Unshare(chunk);
    items.insert(At(items, position), std::move(item));
    if (items.size() <= kChunkItemsMax) return;
    const auto half = At(items, items.size() / 2);
    auto upper = std::make_shared<Chunk>(std::move_iterator(half), std::move_iterator(items.end()));
    items.erase(half, items.end());
    chunks_.insert(At(chunks_, chunk + 1), std::move(upper));
  }

  void erase(std::string_view name) {
    if (!contains(name)) return;
    const auto [chunk, position] = Locate(name);
    Chunk& items = Unshare(chunk);
    bytes_ -= items[position].second->bytes;
    --size_;
    items.erase(At(items, position));
    if (items.empty()) chunks_.erase(At(chunks_, chunk));
  }

  void clear() { *this = {}; }

  // Calls `visit(name, entry)`, in order, for each entry that is not the same object in `before`.
  // `entry` is null for one that is gone.
  template <typename Visit>
  void VisitChangesSince(const Table& before, Visit visit) const {
    if (this == &before) return;
    Iterator old = before.begin();
    for (Iterator now = begin(); now != end();) {
      for (; old != before.end() && old->first < now->first; ++old) visit(old->first, nullptr);
      const bool existed = old != before.end() && old->first == now->first;
      if (existed && *old.chunk_ == *now.chunk_) {
        old = {old.chunk_ + 1, 0};
        now = {now.chunk_ + 1, 0};
        continue;
      }
      if (!existed || old->second != now->second) visit(now->first, now->second.get());
      if (existed) ++old;
      ++now;
    }
    for (; old != before.end(); ++old) visit(old->first, nullptr);
  }

 private:
  template <typename Vector>
  static auto At(Vector& vector, std::size_t position) {
    return vector.begin() + static_cast<std::ptrdiff_t>(position);
  }

  // Returns the chunk and the position in it where `name` is or belongs. There must be a chunk.
  std::pair<std::size_t, std::size_t> Locate(std::string_view name) const {
    const auto chunk = std::partition_point(
        chunks_.begin(), chunks_.end() - 1,
        [name](const std::shared_ptr<Chunk>& items) { return items->back().first < name; });
    const Chunk& items = **chunk;
    const auto item = std::partition_point(items.begin(), items.end(),
                                           [name](const Item& each) { return each.first < name; });
    return {static_cast<std::size_t>(chunk - chunks_.begin()),
            static_cast<std::size_t>(item - items.begin())};
  }

  Chunk& Unshare(std::size_t chunk) {
    if (chunks_[chunk].use_count() > 1) chunks_[chunk] = std::make_shared<Chunk>(*chunks_[chunk]);
    return *chunks_[chunk];
  }

  std::vector<std::shared_ptr<Chunk>> chunks_;  // ascending
  std::size_t size_ = 0;
  std::size_t bytes_ = 0;
};

template <typename Entry>
void PutEntry(Table<Entry>& table, std::shared_ptr<const Entry> entry) {
  const std::string_view name = entry->name;
  table.insert({name, std::move(entry)});
}

template <typename Entry>
const Entry* FindEntry(const Table<Entry>& table, std::string_view name) {
  const auto found = table.find(name);
  return found == table.end() ? nullptr : found->second.get();
}

}  // namespace coppice::auth
