#include "common/api/snapshot_stream.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/identity.h"
#include "common/api/metadata.h"
#include "common/base/coding.h"

namespace coppice::api {
namespace {

constexpr std::size_t kBlobBytes = 32U << 10;  // as etcd's
constexpr std::size_t kHashBytes = 32;
// Of the database, as etcd's storageVersion.
constexpr std::string_view kVersion = "3.6.0";

}  // namespace

// One call, and the file that it gets.
class SnapshotStream::Sender {
 public:
  explicit Sender(rpc::Call& call) : call_(&call) {}

  bool awaited() const { return call_ != nullptr; }
  void Fail(const Status& status) {
    if (call_ != nullptr) call_->Finish(status);
  }
  void Begin(std::uint64_t total, std::unique_ptr<PartSource> source) {
    left_ = total;
    source_ = std::move(source);
    source_->SetReady([this] { Send(); });
    if (call_ != nullptr) source_->ChargeTo(call_->Hold(0));
    Send();
  }
  void Send() {
    using Next = PartSource::Next;
    while (source_ != nullptr && call_ != nullptr) {
      if (call_->unsent_bytes() >= rpc::Call::kHighWater) return;
      const Next next = source_->Take(bytes_);
      SendBlobs();
      if (next == Next::kWait) return;
      if (next == Next::kMore) continue;
      const std::unique_ptr<PartSource> source = std::move(source_);
      return call_->Finish(next == Next::kEnd ? OkStatus() : source->status());
    }
  }
  void Leave() {
    call_ = nullptr;
    source_ = nullptr;
  }

 private:
  // Whole blobs, and what is left once the hash is there.
  void SendBlobs() {
    std::string_view rest = bytes_;
    while (left_ > 0) {
      const std::uint64_t of_file = left_ > kHashBytes ? left_ - kHashBytes : left_;
      const std::size_t size = std::min<std::uint64_t>(of_file, kBlobBytes);
      if (rest.size() < size) break;
      left_ -= size;
      std::string message;
      PutIntField(message, 2, left_ > kHashBytes ? left_ - kHashBytes : 0);
      PutBytesField(message, 3, rest.substr(0, size));
      PutBytesField(message, 4, kVersion);
      const std::string_view piece = message;
      call_->Write({&piece, 1});
      rest.remove_prefix(size);
    }
    bytes_.erase(0, bytes_.size() - rest.size());
  }

  rpc::Call* call_;  // null once it is over
  std::unique_ptr<PartSource> source_;
  std::uint64_t left_ = 0;  // of the file, its hash included
  std::string bytes_;       // of a blob that is not whole
};

class SnapshotStream::FileReplier final : public Replier {
 public:
  // Points the views of `request` to copies.
  FileReplier(std::shared_ptr<Sender> sender, Request& request) : sender_(std::move(sender)) {
    request.CopyTo(kept_);
  }
  ~FileReplier() override {
    if (!answered_) sender_->Fail(ToStatus(EtcdError::kStopped));
  }
  FileReplier(const FileReplier&) = delete;
  FileReplier& operator=(const FileReplier&) = delete;

  bool IsAwaited() const override { return sender_->awaited(); }
  // A small file that another node has made.
  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    std::string file;
    for (const std::string_view piece : pieces) file.append(piece);
    const std::size_t size = file.size();
    Parts(size, std::make_unique<MadeParts>(
                    [file = std::move(file)](std::string& out) {
                      out.append(file);
                      return false;
                    },
                    served));
  }
  void Fail(const Status& status) override {
    answered_ = true;
    sender_->Fail(status);
  }
  void FailNotProposed(const Status& status) override { Fail(status); }
  void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) override {
    answered_ = true;
    sender_->Begin(total, std::move(source));
  }

 private:
  const std::shared_ptr<Sender> sender_;
  std::string kept_;
  bool answered_ = false;
};

void SnapshotStream::OnMessage(rpc::Call& call, std::string_view message) {
  Request request;
  request.method = Method::kSnapshot;
  const Status valid =
      ResolveCall(call.metadata(), {}, request.method, message, request.consistency);
  if (!valid.ok()) return call.Finish(valid);
  request.consistency.require_leader = false;  // LeaderMonitor enforces it
  auto sender = std::make_shared<Sender>(call);
  call.context = new std::shared_ptr<Sender>(sender);
  request.principal = PrincipalOf(call);
  request.deadline = call.deadline();
  request.origin = call.origin();
  auto replier = std::make_unique<FileReplier>(std::move(sender), request);
  node_.Serve(request, std::move(replier));
}

void SnapshotStream::OnDrained(rpc::Call& call) {
  if (call.context == nullptr) return;
  const auto sender = *static_cast<std::shared_ptr<Sender>*>(call.context);
  sender->Send();
}

void SnapshotStream::OnDone(rpc::Call& call) {
  if (call.context == nullptr) return;
  const std::unique_ptr<std::shared_ptr<Sender>> sender(
      static_cast<std::shared_ptr<Sender>*>(std::exchange(call.context, nullptr)));
  (*sender)->Leave();
}

}  // namespace coppice::api
