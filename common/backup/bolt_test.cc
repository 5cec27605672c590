#include <gtest/gtest.h>

#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/backup/bolt_page.h"
#include "common/backup/bolt_reader.h"
#include "common/backup/bolt_writer.h"
#include "common/base/coding.h"
#include "common/base/rng.h"

namespace coppice::backup {
namespace {

using Items = std::vector<std::pair<std::string, std::string>>;
using Buckets = std::map<std::string, Items>;

BoltWriter::Size WriteTo(BoltWriter& writer, const Buckets& buckets) {
  for (const auto& [name, items] : buckets) {
    writer.BeginBucket(name);
    for (const auto& [key, value] : items) writer.Put(key, value);
    writer.EndBucket();
  }
  return writer.Finish();
}

std::string FileOf(const Buckets& buckets) {
  BoltWriter count(nullptr, {});
  const BoltWriter::Size size = WriteTo(count, buckets);
  std::string file;
  BoltWriter writer(&file, size);
  const BoltWriter::Size written = WriteTo(writer, buckets);
  EXPECT_EQ(written.pages, size.pages);
  EXPECT_EQ(written.root, size.root);
  EXPECT_EQ(file.size(), size.pages * BoltWriter::kPageBytes);
  return file;
}

StatusOr<Items> Read(std::string_view file, std::string_view bucket) {
  COPPICE_ASSIGN_OR_RETURN(const BoltReader reader, BoltReader::Open(file));
  Items items;
  COPPICE_RETURN_IF_ERROR(reader.Scan(bucket, [&](std::string_view key, std::string_view value) {
    items.emplace_back(key, value);
    return OkStatus();
  }));
  return items;
}

Items Many(int count, std::size_t value_bytes) {
  Items items;
  for (int i = 0; i < count; ++i) {
    std::string number = std::to_string(i);
    items.emplace_back("k" + std::string(7 - number.size(), '0') + number,
                       std::string(value_bytes, static_cast<char>('a' + i % 26)));
  }
  return items;
}

Buckets AllShapes() {
  return {{"empty", {}},
          {"large value", {{"a", "1"}, {"b", std::string(1'000'000, 'x')}, {"c", "3"}}},
          {"large key", {{std::string(30'000, 'k'), "1"}, {std::string(30'001, 'k'), "2"}}},
          {"many", Many(100'000, 20)},  // three levels
          {"one page", Many(30, 100)},
          {"small", {{"a", ""}, {"b", "2"}}}};
}

TEST(Bolt, AScanStartsAtTheGivenKey) {
  const Items items = Many(3000, 300);
  const std::string file = FileOf({{"key", items}});
  const BoltReader reader = *BoltReader::Open(file);
  for (std::size_t first = 0; first < items.size(); first += 97) {
    std::size_t next = first;
    const auto expect = [&](std::string_view key, std::string_view /*value*/) {
      EXPECT_EQ(key, items.at(next++).first);
      return OkStatus();
    };
    ASSERT_TRUE(reader.Scan("key", expect, items[first].first).ok());
    EXPECT_EQ(next, items.size());
  }
}

TEST(Bolt, WhatWasWrittenIsRead) {
  const Buckets buckets = AllShapes();
  const std::string file = FileOf(buckets);
  for (const auto& [name, items] : buckets) {
    const auto read = Read(file, name);
    ASSERT_TRUE(read.ok()) << name << ": " << read.status();
    EXPECT_EQ(*read, items) << name;
  }
  EXPECT_TRUE(Read(file, "none").value().empty());
  std::vector<std::string> names;
  ASSERT_TRUE(BoltReader::Open(file)
                  ->ScanBuckets([&](std::string_view name) {
                    names.emplace_back(name);
                    return OkStatus();
                  })
                  .ok());
  EXPECT_EQ(names.size(), buckets.size());
}

TEST(Bolt, OneDamagedMetaPageIsEnough) {
  const Buckets buckets{{"b", {{"key", "value"}}}};
  for (const std::size_t at : {20UL, BoltWriter::kPageBytes + 20}) {
    std::string file = FileOf(buckets);
    file[at] ^= 1;
    EXPECT_EQ(Read(file, "b").value(), buckets.at("b"));
  }
  std::string file = FileOf(buckets);
  file[20] ^= 1;
  file[BoltWriter::kPageBytes + 20] ^= 1;
  EXPECT_EQ(Read(file, "b").status().code(), StatusCode::kDataLoss);
}

TEST(Bolt, AFileThatWasCutIsRefused) {
  const std::string file = FileOf({{"b", Many(1000, 20)}});
  for (const std::size_t size :
       {std::size_t{0}, std::size_t{100}, file.size() / 2, file.size() - 1}) {
    EXPECT_EQ(Read({file.data(), size}, "b").status().code(), StatusCode::kDataLoss) << size;
  }
}

// With sanitizers: whatever a page says, nothing outside the file is read, and it ends.
TEST(Bolt, NothingInAPageIsTrusted) {
  const std::string file = FileOf({{"a", Many(2000, 10)}, {"b", {{"small", "1"}}}});
  Rng rng(7);
  int refused = 0;
  for (int round = 0; round < 500; ++round) {
    std::string damaged = file;
    // Headers and elements, which say where things are.
    const std::size_t page = 2 + rng.Below(file.size() / BoltWriter::kPageBytes - 2);
    damaged[page * BoltWriter::kPageBytes + rng.Below(64)] = static_cast<char>(rng.Below(256));
    for (const char* bucket : {"a", "b"}) refused += Read(damaged, bucket).ok() ? 0 : 1;
  }
  EXPECT_GT(refused, 150);
}

// TreeCheck walks a file without BoltReader, and checks what bbolt relies on when it writes.
class TreeCheck {
 public:
  // The file has one bucket.
  explicit TreeCheck(std::string_view file) : file_(file) {
    const char* const bucket = Claim(GetLe<std::uint64_t>(file.data() + 32)) + kPageHeaderBytes;
    const auto root = GetLe<std::uint64_t>(bucket + U32(bucket + 4) + U32(bucket + 8));
    if (root != 0) Walk(root, 1);
    EXPECT_EQ(used_.size() + 2, file.size() / BoltWriter::kPageBytes) << "unreachable pages";
    EXPECT_LE(depths_.size(), 1U) << "leaves at different depths";
  }
  int depth() const { return depths_.empty() ? 0 : *depths_.begin(); }

 private:
  static std::uint32_t U32(const char* at) { return GetLe<std::uint32_t>(at); }

  const char* Claim(std::uint64_t number) {
    const char* const page = &file_.at(number * BoltWriter::kPageBytes);
    EXPECT_EQ(GetLe<std::uint64_t>(page), number);
    for (std::uint32_t i = 0; i <= U32(page + 12); ++i) {
      EXPECT_TRUE(used_.insert(number + i).second) << "a page is used twice";
    }
    return page;
  }

  // Returns the page's first key.
  std::string_view Walk(std::uint64_t number, int depth) {
    const char* const page = Claim(number);
    const char* const first = page + kPageHeaderBytes;
    const std::size_t count = GetLe<std::uint16_t>(page + 10);
    if (GetLe<std::uint16_t>(page + 8) == kLeafPage) {
      EXPECT_GE(count, 1U);
      depths_.insert(depth);
      return {first + U32(first + 4), U32(first + 8)};
    }
    EXPECT_GE(count, 2U) << "children of branch page " << number;
    for (std::size_t i = 0; i < count; ++i) {
      const char* const element = first + i * kElementBytes;
      const std::string_view key(element + U32(element), U32(element + 4));
      EXPECT_EQ(Walk(GetLe<std::uint64_t>(element + 8), depth + 1), key);
    }
    return {first + U32(first), U32(first + 4)};
  }

  const std::string_view file_;
  std::set<std::uint64_t> used_;
  std::set<int> depths_;
};

// Returns the depth of the tree.
int CheckTreeOf(const Items& items) {
  const std::string file = FileOf({{"b", items}});
  EXPECT_TRUE(Read(file, "b").value() == items);
  return TreeCheck(file).depth();
}

TEST(Bolt, TreeIsValidAtEverySize) {
  struct Shape {
    std::size_t key_bytes;
    std::size_t value_bytes;
    int count_max;
    int depth_min;  // at that count
  };
  // etcd's keys have 17 bytes. Longer ones make deep trees of few items.
  for (const Shape& shape :
       {Shape{17, 2100, 260, 3}, Shape{17, 10, 200, 2}, Shape{900, 0, 220, 4},
        Shape{1300, 900, 100, 5}, Shape{2000, 0, 70, 5}, Shape{5000, 0, 40, 5}}) {
    int depth = 0;
    for (int count = 0; count <= shape.count_max && !HasFailure(); ++count) {
      SCOPED_TRACE(testing::Message() << count << " keys of " << shape.key_bytes << " bytes");
      Items items = Many(count, shape.value_bytes);
      for (auto& item : items) item.first.resize(shape.key_bytes, '.');
      depth = CheckTreeOf(items);
    }
    EXPECT_GE(depth, shape.depth_min);
  }
}

TEST(Bolt, TreeIsValidWithMixedSizes) {
  for (std::uint64_t seed = 1; seed <= 200 && !HasFailure(); ++seed) {
    SCOPED_TRACE(testing::Message() << "seed " << seed);
    Rng rng(seed);
    Items items = Many(static_cast<int>(rng.Below(150)), 0);
    for (auto& [key, value] : items) {
      key.append(rng.Below(2ULL << rng.Below(13)), '.');
      value.assign(rng.Below(2ULL << rng.Below(14)), 'v');
    }
    CheckTreeOf(items);
  }
}

// Earlier releases wrote such backups.
TEST(Bolt, ABranchPageWithOneChildIsRead) {
  Items items = Many(124, 2100);  // a leaf each, and one more than a branch page holds
  for (auto& item : items) item.first.resize(17, '.');
  std::string file = FileOf({{"b", items}});
  // The bucket's root and the file's follow the last branch page.
  char* const branch = file.data() + file.size() - 3 * BoltWriter::kPageBytes;
  ASSERT_EQ(GetLe<std::uint16_t>(branch + 8), kBranchPage);
  ASSERT_EQ(std::exchange(branch[10], 1), 2);
  items.pop_back();
  EXPECT_TRUE(Read(file, "b").value() == items);
}

}  // namespace
}  // namespace coppice::backup
