#pragma once

#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "common/rpc/http/plain_call.h"
#include "common/rpc/reply_queue.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {

// ResponseWriter queues the response of one HTTP/2 stream and feeds it to nghttp2: headers, gRPC
// messages or a plain body, and trailers. Its owner counts the memory and wakes the connection. It
// is used again after Close. Thread: the loop's.
class ResponseWriter {
 public:
  // Wire is what the writers of one connection share.
  struct Wire {
    ServerCore& core;
    nghttp2_session* session = nullptr;
    bool varying_indexed = false;  // our HPACK table has MetadataKeys::varying_trailer
  };

  // nghttp2 reaches Read and MoveTo through `provider`.
  explicit ResponseWriter(const nghttp2_data_provider& provider) : provider_(provider) {}

  void Open(Wire& wire, std::int32_t stream_id);
  void Close();

  bool begun() const { return head_ != Head::kNone; }
  bool finished() const { return finished_; }
  bool silent() const { return flow_ == Flow::kSilent; }
  std::size_t size() const { return out_.size(); }
  std::size_t shared_bytes() const { return out_.shared_bytes(); }
  std::size_t trailer_bytes() const { return 2 * trailers_.size(); }  // nghttp2 has a copy
  std::uint64_t parts_left() const { return parts_left_; }
  bool has_backlog() const { return out_.size() > promised_; }
  std::size_t window() const {  // what the client lets this stream send now
    const std::int32_t bytes =
        nghttp2_session_get_stream_remote_window_size(wire_->session, stream_id_);
    return bytes < 0 ? 0 : static_cast<std::size_t>(bytes);
  }

  // As Call::SendHeaders. Without it, the first message submits headers that have no metadata.
  void SubmitHeaders(std::span<const std::pair<std::string_view, std::string_view>> metadata);
  void BeginMessage(std::size_t size, bool streams);
  void ExpectParts(std::size_t total) { parts_left_ = total; }
  // As PlainCall::Client::Begin.
  void BeginPlain(int status, std::string_view content_type, const PlainCall::Fields& fields,
                  std::optional<std::size_t> size);
  void Append(std::string_view bytes) { out_.Append(bytes, wire_->core.buffers); }
  void OmitBody() { bodiless_ = true; }  // the request's method is HEAD
  void AppendPlain(std::string_view body) {
    if (!bodiless_) Append(body);
  }
  void AppendPart(std::string_view part);
  [[gnu::noinline]] void AppendPart(const SharedBytes& part);
  // Tells nghttp2 of what was appended, and of the end.
  void Flush();

  // Nothing more is appended.
  void Finish() {
    finished_ = true;
    above_low_ = false;
  }
  // As Call::Finish. Returns the code that the client gets: an incomplete message is an error.
  StatusCode Finish(const Status& status,
                    std::span<const std::pair<std::string_view, std::string_view>> trailers);
  // Turns a success that has not been sent in full into this error.
  void Retract(const Status& status);
  [[gnu::noinline]] void FinishHttp(const char* http_status);  // a response without a body
  // Drops the backlog, and sends no more data. Returns false if it was silent already.
  bool Silence();
  void SubmitTrailers();
  void Reset(std::uint32_t error);

  // nghttp2 asks for up to `size` bytes (nghttp2_data_source_read_callback).
  ssize_t Read(std::size_t size, std::uint32_t& flags);
  // Moves the bytes that Read promised into a frame. Returns true if that crosses Call::kLowWater.
  bool MoveTo(std::string& frame, std::size_t size, Insertions* insertions);

 private:
  enum class Head : std::uint8_t { kNone, kGrpc, kPlain };  // which headers were submitted
  enum class Flow : std::uint8_t {
    kPolled,    // nghttp2 calls Read when it can send
    kDeferred,  // nghttp2 waits for Flush
    kSilent,    // a message was truncated
  };

  void Interleave();
  [[gnu::noinline]] void SubmitTrailersOnly();
  [[gnu::noinline]] void AddStatusMessage(const Status& status);
  void AddTrailer(std::string_view name, std::string_view value);
  std::span<const nghttp2_nv> StatusFields(std::span<const nghttp2_nv> first);

  const nghttp2_data_provider provider_;
  Wire* wire_ = nullptr;
  std::int32_t stream_id_ = 0;
  std::uint32_t promised_ = 0;  // bytes of out_ that are in a frame whose header is written
  StatusCode code_ = StatusCode::kOk;
  Head head_ = Head::kNone;
  Flow flow_ = Flow::kPolled;
  bool finished_ = true;
  bool bodiless_ = false;
  bool interleaved_ = false;  // shares the connection round-robin
  bool above_low_ = false;    // size() was above Call::kLowWater
  std::uint64_t parts_left_ = 0;
  ReplyQueue out_;
  std::string trailers_;  // as AddTrailer packs them
};

}  // namespace coppice::rpc
