#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "client/cache_contents.h"
#include "client/key_span.h"
#include "common/base/ids.h"
#include "etcd/rpc.pb.h"

namespace coppice::client {

struct PageOptions {
  std::int64_t first_keys = 32;  // the sizes of the values are not known yet
  std::size_t bytes = 2U << 20;  // what later pages aim at
};

// CacheListing reads a prefix page by page, at one revision, and holds the watch's events until it
// is complete. Pure.
class CacheListing {
 public:
  // With `revision` 0, it lists at the revision of the first page.
  CacheListing(const PrefixRange& range, Revision revision, const PageOptions& options);

  const etcdserverpb::RangeRequest& NextPage() const { return request_; }
  // Returns true if that was the last page.
  bool Add(etcdserverpb::RangeResponse page);
  // The server has refused the page for lack of capacity.
  void HalvePage();
  void Hold(mvccpb::Event event);

  Revision revision() const { return request_.revision(); }
  std::size_t bytes() const { return contents_.bytes() + held_bytes_; }
  CacheContents& contents() { return contents_; }
  std::vector<mvccpb::Event>& held() { return held_; }

 private:
  std::size_t page_bytes_;
  etcdserverpb::RangeRequest request_;
  CacheContents contents_;
  std::vector<mvccpb::Event> held_;
  std::size_t held_bytes_ = 0;
};

}  // namespace coppice::client
