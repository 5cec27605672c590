#include "client/cache_contents.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "client/key_span.h"

namespace coppice::client {
namespace {

using etcdserverpb::RangeRequest;

// A tree node, the message in it and its two strings.
constexpr std::size_t kKeyOverheadBytes = 200;

bool PassesFilters(const RangeRequest& request, const mvccpb::KeyValue& kv) {
  const auto within = [](std::int64_t revision, std::int64_t min, std::int64_t max) {
    return revision >= min && (max == 0 || revision <= max);
  };
  return within(kv.mod_revision(), request.min_mod_revision(), request.max_mod_revision()) &&
         within(kv.create_revision(), request.min_create_revision(), request.max_create_revision());
}

bool SortsBefore(RangeRequest::SortTarget target, const mvccpb::KeyValue& a,
                 const mvccpb::KeyValue& b) {
  switch (target) {
    case RangeRequest::VERSION:
      return a.version() < b.version();
    case RangeRequest::CREATE:
      return a.create_revision() < b.create_revision();
    case RangeRequest::MOD:
      return a.mod_revision() < b.mod_revision();
    case RangeRequest::VALUE:
      return a.value() < b.value();
    default:
      return a.key() < b.key();
  }
}

void SortKeys(const RangeRequest& request, std::vector<const mvccpb::KeyValue*>& found) {
  const RangeRequest::SortTarget target = request.sort_target();
  const bool descends = request.sort_order() == RangeRequest::DESCEND;
  if (target == RangeRequest::KEY && !descends) return;
  std::stable_sort(found.begin(), found.end(), [&](const auto* a, const auto* b) {
    return descends ? SortsBefore(target, *b, *a) : SortsBefore(target, *a, *b);
  });
}

void CopyWithoutValue(const mvccpb::KeyValue& from, mvccpb::KeyValue& to) {
  to.set_key(from.key());
  to.set_create_revision(from.create_revision());
  to.set_mod_revision(from.mod_revision());
  to.set_version(from.version());
  to.set_lease(from.lease());
}

}  // namespace

std::size_t CacheContents::BytesOf(const mvccpb::KeyValue& kv) {
  return kv.key().size() + kv.value().size() + kKeyOverheadBytes;
}

void CacheContents::Put(mvccpb::KeyValue kv) {
  Erase(kv.key());
  bytes_ += BytesOf(kv);
  keys_.insert(std::move(kv));
}

void CacheContents::Erase(std::string_view key) {
  const auto found = keys_.find(key);
  if (found == keys_.end()) return;
  bytes_ -= BytesOf(*found);
  keys_.erase(found);
}

void CacheContents::Apply(const mvccpb::Event& event) {
  if (event.type() == mvccpb::Event::DELETE) return Erase(event.kv().key());
  Put(event.kv());
}

void CacheContents::Read(const RangeRequest& request, etcdserverpb::RangeResponse& reply) const {
  const KeySpan span = SpanOf(request);
  std::vector<const mvccpb::KeyValue*> found;
  std::int64_t count = 0;
  for (auto kv = keys_.lower_bound(span.key); kv != keys_.end() && span.Contains(kv->key()); ++kv) {
    ++count;
    if (!request.count_only() && PassesFilters(request, *kv)) found.push_back(&*kv);
  }
  reply.set_count(count);
  SortKeys(request, found);
  if (request.limit() > 0 && std::cmp_greater(found.size(), request.limit())) {
    found.resize(static_cast<std::size_t>(request.limit()));
    reply.set_more(true);
  }
  for (const mvccpb::KeyValue* kv : found) {
    if (request.keys_only()) {
      CopyWithoutValue(*kv, *reply.add_kvs());
    } else {
      *reply.add_kvs() = *kv;
    }
  }
}

}  // namespace coppice::client
