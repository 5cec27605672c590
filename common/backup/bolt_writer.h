#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace coppice::backup {

// BoltWriter makes the pages of a bbolt database (https://github.com/etcd-io/bbolt), which etcd's
// backups are, from the first to the last. The first two name the last one and how many there are.
// So a file is made twice: the first time only to count, with nothing in memory but one page for
// each level of a tree.
//
//   BoltWriter count(nullptr, {});
//   count.BeginBucket("key"), count.Put(key, value), ..., count.EndBucket();
//   const auto size = count.Finish();
//   BoltWriter writer(&out, size);  // and the same again
//
// Buckets come in the order of their names, keys in theirs. Pure. Thread: one.
class BoltWriter {
 public:
  static constexpr std::size_t kPageBytes = 4096;
  struct Size {
    std::uint64_t pages = 0;
    std::uint64_t root = 0;  // the page of the root bucket
  };

  // Appends pages to `out`; null: counts only.
  explicit BoltWriter(std::string* out, const Size& size);

  void BeginBucket(std::string_view name);
  void Put(std::string_view key, std::string_view value);
  void EndBucket();
  Size Finish();

 private:
  struct Item {
    std::size_t key_size = 0;
    std::size_t value_size = 0;  // of a leaf
    std::uint64_t child = 0;     // of a branch
  };
  // One that is being filled.
  struct Page {
    std::vector<Item> items;
    std::string data;       // their keys and values in turn; while counting, the keys alone
    std::size_t bytes = 0;  // that they take of the page
  };
  enum class Kind : std::uint8_t { kBranch, kLeaf, kRoot };  // the root is a leaf of buckets

  void PutMeta(std::uint64_t number, const Size& size);
  void MakeRoom(std::size_t level, std::size_t item_bytes);
  void Add(Page& page, std::string_view key, std::string_view value, std::uint64_t child = 0) const;
  void Flush(std::size_t level);
  std::uint64_t Write(Kind kind, Page& page);
  static void Encode(Kind kind, std::uint64_t number, const Page& page, std::uint32_t more_pages,
                     std::string& out);

  std::string* const out_;
  std::uint64_t next_ = 2;    // page
  std::vector<Page> levels_;  // of the bucket's tree, from the leaves up
  std::string bucket_;
  Page root_;  // the buckets
};

}  // namespace coppice::backup
