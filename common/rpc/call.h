#pragma once

#include <nghttp2/nghttp2.h>

#include <memory>
#include <string>

#include "common/rpc/call_memory.h"
#include "common/rpc/deadlines.h"
#include "common/rpc/framing.h"
#include "common/rpc/http/plain_call.h"
#include "common/rpc/request_flow.h"
#include "common/rpc/response_writer.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {

class RequestHead;
class ServerSession;

// ServerCall connects one HTTP/2 stream with its method's handler. It lives in the core's slab from
// the stream's first header until the stream is closed, and is used again. Thread: the loop's.
class ServerCall final : public Call,
                         public DeadlineNode,
                         public CallNode<OpenCalls>,
                         private CallMemory::Owner {
 public:
  ServerCall();

  CallId id() const override { return id_; }
  const Metadata& metadata() const override { return metadata_; }
  Time deadline() const override { return due; }
  int listener() const override;
  io::Origin origin() const override;
  ConnectionState* connection_state() override;
  std::string_view common_name() const override;
  void SendHeaders(
      std::span<const std::pair<std::string_view, std::string_view>> metadata) override {
    if (!finished()) writer_.SubmitHeaders(metadata);
  }
  void Write(std::span<const std::string_view> pieces) override;
  void BeginParts(std::size_t total) override;
  void AppendPart(std::string_view part) override;
  void AdoptPart(std::string&& part) override;
  [[gnu::noinline]] void AppendShared(const SharedBytes& part) override;
  void Finish(const Status& status,
              std::span<const std::pair<std::string_view, std::string_view>> trailers) override;
  std::size_t unsent_bytes() const override;
  void SetReading(bool reading) override;
  Charge Hold(std::size_t bytes) override;
  bool Postpone(std::size_t bytes, bool shared) override;
  bool MayDelay(bool refused) const override { return memory_.MayDelay(refused); }
  void OnDelayed() override { memory_.OnDelayed(); }
  std::uint64_t delivered_bytes() const override;
  std::shared_ptr<const bool> ConnectionClosed() const override;
  bool NeedsWholeMessages() const override;
  void DropBacklog() override {
    if (writer_.has_backlog()) Truncate();
  }
  void Evict(const Status& status) override;

  // --- For the session and the core.
  void SetId(CallId id) { id_ = id; }
  void Open(ServerSession& session, std::int32_t stream_id);
  std::string& text() { return text_; }
  std::int32_t stream_id() const { return input_.stream_id(); }
  bool writable() const { return !writer_.finished(); }
  bool half_closed() const { return input_.state() == RequestFlow::State::kEnded; }
  bool replied() const { return writer_.begun(); }
  bool silent() const { return writer_.silent(); }
  bool with_handler() const { return heard_ && writable() && !memory_.queued(); }
  bool unary() const { return kind_ == Kind::kUnary; }
  Time opened_at() const override { return opened_at_; }
  // The header block is complete: checks it, and starts the method or answers with an error.
  void Start(const RequestHead& head);
  void Receive(std::string_view data);
  void HalfClose();
  // The request violates HTTP's rules: resets the stream, and ignores the rest of its input.
  void ResetMalformed() { input_.ResetMalformed(); }
  // Arranges for the client to get more window if it needs some.
  [[gnu::noinline]] void EnsureWindow();
  // The client has changed what this stream may send.
  void OnSendWindow() {
    if (memory_.tracks_window()) memory_.OnWindowUpdate(writer_.window());
  }
  // As ResponseWriter::MoveTo.
  void TakeInto(std::string& frame, std::size_t size, Insertions* insertions);
  void OnDrained() override {
    if (heard_) method_->handler->OnDrained(*this);
  }
  void Shutdown() {
    if (heard_ && writable()) method_->handler->OnShutdown(*this);
  }
  void Expire();  // the deadline has passed; runs again later if a message was cut short
  void Close();   // the stream is gone; gives the slot back

  // --- The answer to a plain HTTP client (plain_streams.h), as PlainCall::Client has it.
  void BeginPlain(int status, std::string_view content_type, const PlainCall::Fields& fields,
                  std::optional<std::size_t> size) {
    if (finished()) return;
    memory_.OnResponseBegun();
    writer_.BeginPlain(status, content_type, fields, size);
  }
  void AppendPlain(std::string_view body) {
    if (finished()) return;
    writer_.AppendPlain(body);
    Flush();
  }
  void EndPlain() {
    if (finished()) return;
    memory_.Finish();
    writer_.Finish();
    CountRequest();
    Flush();
  }
  void Cancel();  // resets the stream
  // What is held for it beside the answer.
  void CountPlain(std::size_t bytes) {
    plain_bytes_ = bytes;
    Count();
  }
  ServerCore& core() const;
  Upload* upload() { return memory_.active_upload(); }
  void EndUpload() { memory_.EndUpload(); }

  Time looked_at() const { return looked_at_; }
  // Looked at once in ServerOptions::patience.
  void EndIfHanging(Time now);

  ServerCall* session_prev = nullptr;  // the session's list of its calls
  ServerCall* session_next = nullptr;

 private:
  enum class Kind : std::uint8_t {
    kUnknown,  // its headers are incomplete, or name no method
    kUnary,
    kServerStream,
    kClientStream,  // with one response or many
    kPlain,         // the client speaks no gRPC
  };

  io::Loop& loop() const override { return core().loop; }
  std::uint64_t received_bytes() const override;
  bool finished() const override { return writer_.finished(); }
  void OnWindow() override;
  void OnTurn() override;

  bool plain() const { return kind_ == Kind::kPlain; }
  bool Rejected(const RequestHead& head);
  [[gnu::cold, gnu::noinline]] void Fail(StatusCode code, std::string_view message);
  [[gnu::cold, gnu::noinline]] void FailMessage(MessageReader::Result result);
  void TakeMessages(std::string_view data);
  void ExtendWindow();
  void Dispatch();
  void BeginMessage(std::size_t size);
  void Flush();
  [[gnu::noinline]] void TrackWindow(bool streams) {
    memory_.TrackWindow(writer_.window(), streams);
  }
  [[gnu::noinline]] void CompleteMessage(const Status& status);
  [[gnu::noinline]] void Truncate();
  [[gnu::noinline]] void NotifyDone();
  void ReportUnanswered(StatusCode code);
  void CountRequest();
  void CountResponse() {
    memory_.CountResponse(
        {writer_.size(), writer_.shared_bytes(), writer_.trailer_bytes(), unary()});
  }
  void Count() {
    CountRequest();
    CountResponse();
  }

  static constexpr std::uint64_t kNoProgress = UINT64_MAX;
  static constexpr char kTooMuch[] =
      "this connection exceeds its memory budget: send fewer large requests at once, and read the "
      "responses";

  CallId id_;
  Kind kind_ = Kind::kUnknown;
  bool heard_ = false;  // the handler knows of the call
  ServerSession* session_ = nullptr;
  const MethodSpec* method_ = nullptr;
  CallObserver* observer_ = nullptr;  // while it awaits the end
  Metadata metadata_;
  std::string text_;  // metadata_ points into it
  std::size_t plain_bytes_ = 0;
  RequestFlow input_;
  MessageReader reader_;
  ResponseWriter writer_;
  mutable CallMemory memory_{*this};  // unsent_bytes() may begin a wait
  Time opened_at_ = 0;
  Time looked_at_ = 0;
  std::uint64_t progress_ = 0;  // as it was looked at
};

}  // namespace coppice::rpc
