#include "common/api/watch/watch_header.h"

namespace coppice::api {

void WatchHeader::SetTerm(std::uint64_t term) {
  if (term == term_) return;
  term_ = term;
  revision_ = -1;
}

std::string_view WatchHeader::Encode(Revision revision) {
  if (followed_ != nullptr) SetTerm(followed_->load());
  if (revision == revision_) return bytes_;
  revision_ = revision;
  marks_.revision.Raise(revision);
  std::string header;
  PutIntField(header, 1, cluster_id_);
  PutIntField(header, 2, member_id_);
  PutIntField(header, 3, static_cast<std::uint64_t>(revision));
  PutIntField(header, 4, term_);
  bytes_.clear();
  PutBytesField(bytes_, 1, header);
  return bytes_;
}

}  // namespace coppice::api
