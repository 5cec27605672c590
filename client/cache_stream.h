#pragma once

#include <functional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "client/cache_types.h"
#include "client/stubs.h"

namespace coppice::client {

// CacheStream runs a cache's watch streams, one after the other. It uses gRPC's asynchronous calls,
// so that a progress request never blocks its sender. Internal to the library.
//
// Thread: Run by one at a time; RequestProgress by any.
class CacheStream {
 public:
  using Receiver = std::function<void(StreamReceived)>;

  // Passes on the responses until the stream ends, and sets `history` to the name in its trailers.
  // If the server refuses the token, it returns that error and passes on nothing.
  grpc::Status Run(const Stubs& stubs, grpc::ClientContext& context, const OpenStream& open,
                   const Receiver& receive, std::string& history);
  // Does nothing unless a stream is open.
  void RequestProgress();

 private:
  using Stream =
      grpc::ClientAsyncReaderWriter<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>;

  // Waits for the one operation of Run that is pending, and returns whether it succeeded.
  bool Await(grpc::CompletionQueue& queue);
  void SetOpen(Stream* stream);
  void WriteIfWanted() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  absl::Mutex mutex_;
  Stream* open_ ABSL_GUARDED_BY(mutex_) = nullptr;
  bool progress_wanted_ ABSL_GUARDED_BY(mutex_) = false;
  bool writing_ ABSL_GUARDED_BY(mutex_) = false;  // gRPC allows one write at a time
};

}  // namespace coppice::client
