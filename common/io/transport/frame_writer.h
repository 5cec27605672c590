#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/io/transport/transport.h"

namespace coppice::io {

// FrameWriter packs a connection's frames into packets, and writes them to its stream in order. A
// large write can be lent to a worker thread, which then does the encoding, checksums, TLS and
// system call (ADR 0058).
//
// Thread: the connection's loop. While lent(), the loop may add frames, but must not read, write or
// close the stream.
class FrameWriter {
 public:
  // Writes to the stream, as Stream::Write does.
  using Sink = std::function<std::optional<std::size_t>(std::string_view bytes)>;

  // The stream outlives the writer, and `stage` every call but the destructor.
  FrameWriter(Sink sink, const SendStage& stage) : sink_(std::move(sink)), stage_(stage) {}
  ~FrameWriter() { Reclaim(); }
  FrameWriter(const FrameWriter&) = delete;
  FrameWriter& operator=(const FrameWriter&) = delete;

  // As in Connection.
  std::string& BeginFrame(const Frame& frame, std::size_t payload_size);
  void AddEncoded(const Frame& frame, std::size_t payload_size, Connection::Encode encode);
  // For a peer that speaks another protocol. Only before the first frame.
  void AddRaw(std::string_view bytes) { out_ += bytes; }

  // Writes as much as the stream takes now. Not while lent().
  void Write();
  bool WorthLending() const { return has_stage_ && unsent_bytes() >= stage_.bytes_min; }
  // Has the worker do that. Unless Reclaim comes first, `done` is then called on the loop.
  void Lend(std::function<void()> done);
  // Completes a lent write now, here if the worker has not begun it. A write never blocks.
  void Reclaim();
  // Frees the buffer if the writes since the last call have needed little of it.
  void FreeUnused();

  bool lent() const { return job_ != nullptr; }
  std::size_t unsent_bytes() const {
    return deferred_bytes_ + (lent() ? lent_bytes_ : out_.size() - sent_);
  }
  // These two describe the last write. Not while lent().
  bool failed() const { return failed_; }
  bool refused() const { return sent_ < out_.size(); }  // the stream did not take everything

 private:
  struct Deferred {
    Frame frame;  // its payload is unused
    std::size_t size = 0;
    Connection::Encode encode;  // or null, if the payload is in `bytes`
    std::string bytes;
  };
  struct Job;

  Deferred& Defer(const Frame& frame, std::size_t payload_size);
  std::vector<Deferred> TakeDeferred();
  std::string& Append(const Frame& frame, std::size_t payload_size);
  void EndPacket();
  void Write(const std::vector<Deferred>& frames);

  const Sink sink_;
  const SendStage& stage_;
  const bool has_stage_ = stage_.run != nullptr;

  // The loop's. Deferred frames follow those in out_.
  std::vector<Deferred> deferred_;
  std::size_t deferred_bytes_ = 0;
  std::size_t lent_bytes_ = 0;
  std::shared_ptr<Job> job_;

  // The worker's while lent().
  std::string out_;
  std::size_t sent_ = 0;
  std::size_t used_bytes_ = 0;              // the most of out_ since FreeUnused
  std::size_t packet_ = std::string::npos;  // offset in out_ of the packet that is open
  bool failed_ = false;
};

}  // namespace coppice::io
