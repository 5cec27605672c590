#pragma once

#include "common/io/stream_filter.h"

namespace coppice::io {

// RevocableFilter is a filter whose peer can lose its credentials after the handshake. It then
// fails as soon as bytes would pass. Thread: as StreamFilter.
class RevocableFilter : public StreamFilter {
 public:
  virtual bool IsRevoked() const = 0;
};

// Lets the owner of a silent connection close it. `filter` may be null.
inline bool IsRevoked(const StreamFilter* filter) {
  const auto* const revocable = dynamic_cast<const RevocableFilter*>(filter);
  return revocable != nullptr && revocable->IsRevoked();
}

}  // namespace coppice::io
