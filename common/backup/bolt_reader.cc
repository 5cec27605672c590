#include "common/backup/bolt_reader.h"

#include <fmt/format.h>

#include <optional>
#include <string>

#include "common/backup/bolt_page.h"
#include "common/base/coding.h"

namespace coppice::backup {
namespace {

constexpr int kDepthMax = 64;
constexpr std::uint64_t kPageBytesMin = 1024;
constexpr std::uint64_t kPageBytesMax = 64U << 10;

Status Damaged(std::string_view what) {
  return MakeStatus(StatusCode::kDataLoss, fmt::format("the database is damaged: {}", what));
}

Status BadPage(std::uint64_t number) {
  return Damaged(fmt::format("page {} does not read as one", number));
}

struct Meta {
  std::uint64_t page_bytes = 0;
  std::uint64_t root = 0;
  std::uint64_t pages = 0;
  std::uint64_t transaction = 0;
};

// Of the page that begins at `offset`; nothing if it is no whole one.
std::optional<Meta> MetaAt(std::string_view file, std::uint64_t offset) {
  if (offset + kPageHeaderBytes + kMetaBytes > file.size()) return {};
  const std::string_view bytes = file.substr(offset + kPageHeaderBytes, kMetaBytes);
  const char* p = bytes.data();
  constexpr std::size_t kSummed = kMetaBytes - sizeof(std::uint64_t);
  if (GetLe<std::uint32_t>(p) != kBoltMagic || GetLe<std::uint32_t>(p + 4) != kBoltVersion ||
      GetLe<std::uint64_t>(p + kSummed) != BoltChecksum(bytes.substr(0, kSummed))) {
    return {};
  }
  const Meta meta{GetLe<std::uint32_t>(p + 8), GetLe<std::uint64_t>(p + 16),
                  GetLe<std::uint64_t>(p + 40), GetLe<std::uint64_t>(p + 48)};
  const bool sane = meta.page_bytes >= kPageBytesMin && meta.page_bytes <= kPageBytesMax;
  return sane ? std::optional(meta) : std::nullopt;
}

}  // namespace

// One way through a tree, in the order of its keys.
class BoltReader::Walk {
 public:
  using Visit = std::function<Status(std::string_view key, std::string_view value, bool bucket)>;
  Walk(const BoltReader& reader, const Visit& visit, std::string_view from = {})
      : reader_(reader), visit_(visit), from_(from), pages_left_(reader.pages_) {}

  // The page `number`, and what is below it.
  Status Page(std::uint64_t number, int depth) {
    // No page is used twice, so there cannot be more than the file has.
    if (number >= reader_.pages_ || depth > kDepthMax || pages_left_-- == 0) {
      return Damaged(fmt::format("page {} cannot be where it is used", number));
    }
    const std::string_view rest = reader_.file_.substr(number * reader_.page_bytes_);
    const std::uint64_t more = GetLe<std::uint32_t>(rest.data() + 12);
    const bool there = more < reader_.pages_ - number;
    if (!there || GetLe<std::uint64_t>(rest.data()) != number) {
      return Damaged(fmt::format("page {} is not there", number));
    }
    return Items(rest.substr(0, (more + 1) * reader_.page_bytes_), number, depth);
  }

  // `page` holds its header and all that is on it. `number` is for errors.
  Status Items(std::string_view page, std::uint64_t number, int depth) {
    const std::uint16_t kind = GetLe<std::uint16_t>(page.data() + 8);
    const std::size_t count = GetLe<std::uint16_t>(page.data() + 10);
    if (kind != kBranchPage && kind != kLeafPage) return BadPage(number);
    if (kPageHeaderBytes + count * kElementBytes > page.size()) return BadPage(number);
    for (std::size_t i = 0; i < count; ++i) {
      const std::string_view element = page.substr(kPageHeaderBytes + i * kElementBytes);
      if (kind == kLeafPage) {
        COPPICE_RETURN_IF_ERROR(Leaf(element, number));
      } else if (i + 1 == count || !BeginsByFrom(element.substr(kElementBytes))) {
        COPPICE_RETURN_IF_ERROR(Page(GetLe<std::uint64_t>(element.data() + 8), depth + 1));
      }
    }
    return OkStatus();
  }

 private:
  // Whether the first key below a branch element is at most `from_`, so that the elements before it
  // have nothing to visit.
  bool BeginsByFrom(std::string_view element) const {
    const std::uint64_t distance = GetLe<std::uint32_t>(element.data());
    const std::uint64_t key_size = GetLe<std::uint32_t>(element.data() + 4);
    return !from_.empty() && distance + key_size <= element.size() &&
           element.substr(distance, key_size) <= from_;
  }

  // `element` and all that follows it on its page.
  Status Leaf(std::string_view element, std::uint64_t number) {
    const std::uint32_t flags = GetLe<std::uint32_t>(element.data());
    const std::uint64_t distance = GetLe<std::uint32_t>(element.data() + 4);
    const std::uint64_t key_size = GetLe<std::uint32_t>(element.data() + 8);
    const std::uint64_t value_size = GetLe<std::uint32_t>(element.data() + 12);
    if (key_size == 0 || distance + key_size + value_size > element.size()) return BadPage(number);
    const std::string_view key = element.substr(distance, key_size);
    if (key <= last_) return BadPage(number);
    last_ = key;
    if (key < from_) return OkStatus();
    return visit_(key, element.substr(distance + key_size, value_size), flags == kBucketItem);
  }

  const BoltReader& reader_;
  const Visit& visit_;
  const std::string_view from_;
  std::uint64_t pages_left_;
  std::string_view last_;  // key
};

StatusOr<BoltReader> BoltReader::Open(std::string_view file) {
  // The second meta page is where the first one says; if that is damaged, where it can be.
  std::optional<Meta> best = MetaAt(file, 0);
  for (std::uint64_t bytes = kPageBytesMin; bytes <= kPageBytesMax; bytes *= 2) {
    const std::optional<Meta> other = MetaAt(file, bytes);
    if (!other || other->page_bytes != bytes) continue;
    if (!best || other->transaction > best->transaction) best = other;
  }
  if (!best) {
    return MakeStatus(StatusCode::kDataLoss, "it is no bbolt database, which etcd's backups are");
  }
  if (best->pages > file.size() / best->page_bytes) {
    return Damaged(fmt::format("it has {} pages of {} bytes, and the file {} bytes", best->pages,
                               best->page_bytes, file.size()));
  }
  BoltReader reader;
  reader.file_ = file;
  reader.page_bytes_ = best->page_bytes;
  reader.pages_ = best->pages;
  reader.root_ = best->root;
  return reader;
}

Status BoltReader::ScanBuckets(const std::function<Status(std::string_view name)>& visit) const {
  const Walk::Visit names = [&](std::string_view name, std::string_view, bool bucket) {
    return bucket ? visit(name) : OkStatus();
  };
  return Walk(*this, names).Page(root_, 0);
}

Status BoltReader::Scan(std::string_view bucket, const Visit& visit, std::string_view from) const {
  std::optional<std::string_view> found;
  const Walk::Visit find = [&](std::string_view name, std::string_view value, bool is_bucket) {
    if (is_bucket && name == bucket) found = value;
    return OkStatus();
  };
  COPPICE_RETURN_IF_ERROR(Walk(*this, find).Page(root_, 0));
  if (!found) return OkStatus();
  constexpr std::size_t kBucketBytes = 16;  // its root page and a number
  if (found->size() < kBucketBytes) return Damaged("a bucket does not read as one");

  const Walk::Visit items = [&](std::string_view key, std::string_view value, bool is_bucket) {
    return is_bucket ? OkStatus() : visit(key, value);
  };
  Walk walk(*this, items, from);
  const std::uint64_t root = GetLe<std::uint64_t>(found->data());
  if (root != 0) return walk.Page(root, 0);
  // A small one is a page inside the value.
  const std::string_view page = found->substr(kBucketBytes);
  if (page.size() < kPageHeaderBytes) return Damaged("a bucket does not read as one");
  return walk.Items(page, 0, 0);
}

}  // namespace coppice::backup
