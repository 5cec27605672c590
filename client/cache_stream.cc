#include "client/cache_stream.h"

#include <map>
#include <optional>
#include <utility>

#include "client/credentials.h"

namespace coppice::client {
namespace {

std::string HistoryIn(const std::multimap<grpc::string_ref, grpc::string_ref>& metadata) {
  const auto found = metadata.find({kHistoryMetadata.data(), kHistoryMetadata.size()});
  return found == metadata.end() ? "" : std::string(found->second.data(), found->second.size());
}

std::optional<Status> TokenRefusalIn(const etcdserverpb::WatchResponse& response) {
  if (!response.created() || !response.canceled()) return std::nullopt;
  std::optional<Status> refusal = AuthErrorOfWatch(response.cancel_reason());
  return refusal && IsTokenError(*refusal) ? refusal : std::nullopt;
}

}  // namespace

// A progress request has this object as its tag, and Run's own operations have the queue.
grpc::Status CacheStream::Run(const Stubs& stubs, grpc::ClientContext& context,
                              const OpenStream& open, const Receiver& receive,
                              std::string& history) {
  grpc::CompletionQueue queue;
  const std::unique_ptr<Stream> stream = stubs.watch->AsyncWatch(&context, &queue, &queue);
  if (Await(queue)) {
    stream->Write(open.request, &queue);
    Await(queue);  // A failure shows in Read.
    SetOpen(stream.get());
  }
  std::optional<Status> refusal;
  while (true) {
    StreamReceived received{.id = open.id};
    stream->Read(&received.response, &queue);
    if (!Await(queue)) break;
    if (!refusal) refusal = TokenRefusalIn(received.response);
    if (refusal) {
      context.TryCancel();  // A stream keeps the token that it was opened with.
      continue;
    }
    if (received.response.created())
      received.history = HistoryIn(context.GetServerInitialMetadata());
    receive(std::move(received));
  }
  SetOpen(nullptr);
  grpc::Status status;
  stream->Finish(&status, &queue);
  Await(queue);
  queue.Shutdown();
  Await(queue);  // for a write that is still pending
  history = HistoryIn(context.GetServerTrailingMetadata());
  if (!refusal) return status;
  return {static_cast<grpc::StatusCode>(refusal->code()), std::string(MessageOf(*refusal))};
}

bool CacheStream::Await(grpc::CompletionQueue& queue) {
  void* tag = nullptr;
  bool ok = false;
  while (queue.Next(&tag, &ok)) {
    if (tag != this) return ok;
    const absl::MutexLock lock(&mutex_);
    writing_ = false;
    if (!ok) open_ = nullptr;
    WriteIfWanted();
  }
  return false;
}

void CacheStream::SetOpen(Stream* stream) {
  const absl::MutexLock lock(&mutex_);
  open_ = stream;
  progress_wanted_ = false;
}

void CacheStream::RequestProgress() {
  const absl::MutexLock lock(&mutex_);
  progress_wanted_ = true;
  WriteIfWanted();
}

void CacheStream::WriteIfWanted() {
  if (open_ == nullptr || writing_ || !progress_wanted_) return;
  progress_wanted_ = false;
  writing_ = true;
  etcdserverpb::WatchRequest request;
  request.mutable_progress_request();
  open_->Write(request, this);
}

}  // namespace coppice::client
