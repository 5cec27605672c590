#include "client/cache_listing.h"

#include <algorithm>
#include <utility>

namespace coppice::client {
namespace {

// Small values at the start of a prefix say little about the later ones.
constexpr std::int64_t kPageGrowthMax = 4;

}  // namespace

CacheListing::CacheListing(const PrefixRange& range, Revision revision, const PageOptions& options)
    : page_bytes_(options.bytes) {
  request_.set_key(range.key());
  request_.set_range_end(range.range_end());
  request_.set_revision(revision);
  request_.set_limit(options.first_keys);
}

bool CacheListing::Add(etcdserverpb::RangeResponse page) {
  if (revision() == 0) request_.set_revision(page.header().revision());
  if (page.kvs().empty()) return true;
  request_.set_key(page.kvs().rbegin()->key() + '\0');
  std::size_t bytes = 0;
  for (mvccpb::KeyValue& kv : *page.mutable_kvs()) {
    bytes += CacheContents::BytesOf(kv);
    contents_.Put(std::move(kv));
  }
  const auto fitting = static_cast<std::int64_t>(page_bytes_ * page.kvs().size() / bytes);
  request_.set_limit(std::clamp<std::int64_t>(fitting, 1, kPageGrowthMax * request_.limit()));
  return !page.more();
}

void CacheListing::HalvePage() {
  request_.set_limit(std::max<std::int64_t>(request_.limit() / 2, 1));
}

void CacheListing::Hold(mvccpb::Event event) {
  held_bytes_ += CacheContents::BytesOf(event.kv());
  held_.push_back(std::move(event));
}

}  // namespace coppice::client
