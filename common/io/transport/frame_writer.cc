#include "common/io/transport/frame_writer.h"

#include <algorithm>
#include <mutex>
#include <utility>

#include "common/base/mutant.h"

namespace coppice::io {
namespace {

constexpr std::size_t kPacketTarget = 64U << 10;  // a turn's frames beyond this start a new packet
constexpr std::size_t kSentKeptMax = 256U << 10;  // at the front of the buffer
constexpr std::size_t kBufferKeptMax = 1U << 20;
constexpr std::size_t kIdleBufferBytes = 2U << 10;

}  // namespace

// A Job is one lent write. The first thread to call Run does it, and the other waits for that.
struct FrameWriter::Job {
  void Run() {
    const std::lock_guard lock(mutex);
    if (writer != nullptr) std::exchange(writer, nullptr)->Write(std::exchange(frames, {}));
  }

  std::mutex mutex;  // protects the next two
  FrameWriter* writer = nullptr;
  std::vector<Deferred> frames;
  bool reclaimed = false;  // the loop's; if set, the writer may be gone
};

std::string& FrameWriter::BeginFrame(const Frame& frame, std::size_t payload_size) {
  const bool is_next = !lent() && deferred_.empty();
  if (is_next || COPPICE_MUTANT(kSendPastQueue)) return Append(frame, payload_size);
  return Defer(frame, payload_size).bytes;
}

void FrameWriter::AddEncoded(const Frame& frame, std::size_t payload_size,
                             Connection::Encode encode) {
  if (!has_stage_) return encode(Append(frame, payload_size));
  Defer(frame, payload_size).encode = std::move(encode);
}

FrameWriter::Deferred& FrameWriter::Defer(const Frame& frame, std::size_t payload_size) {
  deferred_bytes_ += kFrameHeaderSize + payload_size;
  return deferred_.emplace_back(Deferred{frame, payload_size, nullptr, {}});
}

std::vector<FrameWriter::Deferred> FrameWriter::TakeDeferred() {
  deferred_bytes_ = 0;
  return std::exchange(deferred_, {});
}

std::string& FrameWriter::Append(const Frame& frame, std::size_t payload_size) {
  if (packet_ != std::string::npos) {
    const std::size_t open = out_.size() - packet_;
    if (open > kPacketTarget || open + kFrameHeaderSize + payload_size > kPacketBytesMax) {
      EndPacket();
    }
  }
  if (packet_ == std::string::npos) packet_ = OpenPacket(out_);
  PutFrameHeader(out_, frame, payload_size);
  return out_;
}

void FrameWriter::EndPacket() {
  if (packet_ != std::string::npos) ClosePacket(out_, std::exchange(packet_, std::string::npos));
}

void FrameWriter::Write() {
  Write(TakeDeferred());
}

void FrameWriter::Write(const std::vector<Deferred>& frames) {
  for (const Deferred& each : frames) {
    Append(each.frame, each.size).append(each.bytes);
    if (each.encode) each.encode(out_);
  }
  EndPacket();
  if (out_.empty() || failed_) return;
  used_bytes_ = std::max(used_bytes_, out_.size());
  const auto sent = sink_(std::string_view(out_).substr(sent_));
  failed_ = !sent.has_value();
  sent_ += sent.value_or(0);
  if (sent_ == out_.size()) {
    // A run of large writes keeps its buffer. The next small one, a ping at the latest, frees it.
    const std::size_t kept = (has_stage_ && sent_ >= kPacketTarget ? 4 : 1) * kBufferKeptMax;
    out_.clear();
    if (out_.capacity() > kept) out_.shrink_to_fit();
    sent_ = 0;
  } else if (sent_ > std::max(kSentKeptMax, out_.size() - sent_)) {
    out_.erase(0, sent_);
    sent_ = 0;
  }
}

void FrameWriter::FreeUnused() {
  if (lent()) return;
  const std::size_t used = std::max(std::exchange(used_bytes_, 0), out_.size());
  if (out_.capacity() > std::max(4 * used, kIdleBufferBytes)) out_.shrink_to_fit();
}

void FrameWriter::Lend(std::function<void()> done) {
  lent_bytes_ = unsent_bytes();
  job_ = std::make_shared<Job>();
  job_->writer = this;
  job_->frames = TakeDeferred();
  stage_.run([job = job_] { job->Run(); },
             [this, job = job_, done = std::move(done)] {
               if (job->reclaimed) return;
               job_ = nullptr;
               done();
             });
}

void FrameWriter::Reclaim() {
  if (!lent()) return;
  job_->Run();
  std::exchange(job_, nullptr)->reclaimed = true;
}

}  // namespace coppice::io
