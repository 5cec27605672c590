#pragma once

#include <nghttp2/nghttp2.h>

#include <memory>
#include <string>

#include "common/io/reservation.h"
#include "common/rpc/deadlines.h"
#include "common/rpc/framing.h"
#include "common/rpc/http/plain_call.h"
#include "common/rpc/reply_queue.h"
#include "common/rpc/server_core.h"
#include "common/rpc/upload.h"

namespace coppice::rpc {

class RequestHead;
class ServerSession;

// A call on the server: one HTTP/2 stream. Lives in the core's slab from the stream's first header
// until the stream is closed, and is used again. Thread: the loop's.
class ServerCall final : public Call,
                         public DeadlineNode,
                         public CallNode<OpenCalls>,
                         public CallNode<WaitingCalls> {
 public:
  CallId id() const override { return id_; }
  const Metadata& metadata() const override { return metadata_; }
  Time deadline() const override { return due; }
  int listener() const override;
  io::Origin origin() const override;
  OwnRevision* own_revision() override;
  std::string_view common_name() const override;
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
  std::uint64_t delivered_bytes() const override;
  bool NeedsWholeMessages() const override;
  void DropBacklog() override;
  void Evict(const Status& status) override;

  // --- For the session and the core.
  void SetId(CallId id) { id_ = id; }
  void Open(ServerSession& session, std::int32_t stream_id);
  std::string& text() { return text_; }
  std::int32_t stream_id() const { return stream_id_; }
  bool writable() const { return session_ != nullptr && !finished_; }
  bool half_closed() const { return half_closed_; }
  bool replied() const { return replied_; }
  bool silent() const { return silent_; }
  bool with_handler() const { return heard_ && !finished_ && !queued(); }
  Time opened_at() const override { return opened_at_; }
  // The header block is complete: checks it, and starts the method or answers with an error.
  void Start(const RequestHead& head);
  void Receive(std::string_view data);
  void HalfClose();
  // The request violates HTTP's rules: resets the stream, and ignores the rest of its input.
  [[gnu::cold, gnu::noinline]] void ResetMalformed();
  // Arranges for the client to get more window if the session's initial one is not enough.
  void EnsureWindow();
  // nghttp2 asks for up to `size` bytes of the reply (nghttp2_data_source_read_callback).
  ssize_t Read(std::size_t size, std::uint32_t& flags);
  // Moves `size` bytes, promised by Read, into a frame.
  void TakeInto(std::string& frame, std::size_t size, Insertions* insertions);
  void Drained();   // tells the handler
  void Shutdown();  // as above: the server drains
  void Expire();    // the deadline has passed; runs again later if a message was cut short
  void Close();     // the stream is gone; gives the slot back

  // --- The answer to a plain HTTP client (plain_streams.h), as PlainCall::Client has it.
  void BeginPlain(int status, std::string_view content_type, const PlainCall::Fields& fields,
                  std::optional<std::size_t> size);
  void AppendPlain(std::string_view body);
  void EndPlain();
  // What is held for it beside the answer.
  void CountPlain(std::size_t bytes) {
    plain_bytes_ = bytes;
    Count();
  }
  ServerCore& core() const;

  // What a call waits for while its client holds all that it may (ServerSession::Wait).
  enum class Want : std::uint8_t {
    kNothing,
    kWindow,   // to let the rest of a large request come
    kTurn,     // to be given to its method, with `room_wanted` for the answer
    kDrained,  // to tell the handler that it may go on
  };
  Want want() const { return want_; }
  // Of those that a connection gives at once. A page or JSON is work already.
  int turns() const { return plain_ ? 16 : 1; }
  bool unary() const;
  // Its request waits to be worked on.
  bool queued() const { return want_ == Want::kWindow || want_ == Want::kTurn; }
  std::size_t room_wanted() const { return room_wanted_; }
  // What the call makes the server hold.
  struct Counted {
    std::size_t open = 0;     // because the stream is open
    std::size_t sent = 0;     // by the client, and not worked on yet
    std::size_t request = 0;  // what is worked on
    std::size_t reply = 0;
    std::size_t unsent = 0;        // of the answer, or kept for it
    std::size_t unsent_large = 0;  // the same, if it is a large answer of a unary call
    std::size_t arriving = 0;      // of `request`: one that has its window and is not complete
    std::size_t shared = 0;        // of `reply`: SharedBytes, which the budget counts already
    std::size_t queued = 0;        // of `unsent`: ready to leave
    std::size_t work() const { return request + reply; }
  };
  const Counted& counted() const { return counted_; }
  // It waits for the window of a request that needs an Upload.
  bool awaits_upload() const {
    return want_ == Want::kWindow && room_wanted_ > Upload::kExemptBytes;
  }
  // Queues that request for memory. Returns true once it is admitted.
  bool StartUpload();
  bool has_upload() const { return upload_ != nullptr; }
  void EndUpload() { upload_.reset(); }
  void TakeTurn();  // there is room
  void AwaitDrained();

  Time looked_at() const { return looked_at_; }
  // Looked at once in ServerOptions::patience.
  void EndIfHanging(Time now);

  ServerCall* session_prev = nullptr;  // the session's list of its calls
  ServerCall* session_next = nullptr;

 private:
  bool Rejected(const RequestHead& head);
  [[gnu::cold, gnu::noinline]] void Fail(StatusCode code, std::string_view message);
  void AnswerHttp(const char* http_status);
  [[gnu::noinline]] void FailPlain(const Status& status);
  void OpenReply(std::size_t message_size);
  void Interleave();
  void Resume();
  void DropUnsent();
  [[gnu::noinline]] void NotifyDone();
  void ReportUnanswered(StatusCode code);
  void ReportEnd(StatusCode code);
  [[gnu::noinline]] void SubmitTrailersOnly();
  void SubmitTrailers();
  void AddTrailer(std::string_view name, std::string_view value);
  std::span<const nghttp2_nv> StatusFields(std::span<const nghttp2_nv> first);
  void TakeMessages(std::string_view data);
  void Dispatch();
  bool Reserve(std::size_t bytes, bool shared);
  // These bring `counted_`, the session's sums and its account up to date.
  void Count();
  void CountRequest();
  void CountReply();
  void SetRequestCounts(const Counted& now);
  void SetReplyCounts(const Counted& now);
  void Uncount();
  void AwaitRoom(Want want, std::size_t room);
  void StopWaiting();
  void OpenWindow();
  [[gnu::noinline]] void AddStatusMessage(const Status& status);
  [[gnu::noinline]] void Truncate();

  static constexpr std::uint64_t kNoProgress = UINT64_MAX;
  static constexpr char kTooMuch[] =
      "this connection exceeds its memory budget: send fewer large requests at once, and read the "
      "responses";

  CallId id_;
  std::int32_t stream_id_ = 0;
  bool plain_ = false;        // the client speaks no gRPC
  bool bodiless_ = false;     // and asked for headers alone
  bool replied_ = false;      // response headers are submitted
  bool finished_ = false;     // by Finish, or by an answer of our own
  bool half_closed_ = false;  // by the client
  bool malformed_ = false;    // ResetMalformed
  bool silent_ = false;       // a message was truncated: no more data is sent
  bool deferred_ = false;     // nghttp2 waits for bytes
  bool incremental_ = false;  // shares the connection round-robin
  bool heard_ = false;        // the handler knows of the call
  bool above_low_ = false;    // unsent bytes were above kLowWater
  bool admitted_ = false;     // a large request, for which there is room
  bool working_ = false;      // the request has had its turn
  bool reading_ = true;       // SetReading
  bool observed_ = false;     // the method's observer awaits the end
  Want want_ = Want::kNothing;
  StatusCode code_ = StatusCode::kOk;
  ServerSession* session_ = nullptr;
  const MethodSpec* method_ = nullptr;
  Metadata metadata_;
  MessageReader reader_;
  std::optional<std::int64_t> body_left_;  // of the request's content-length
  std::uint64_t parts_left_ = 0;
  std::uint32_t promised_ = 0;  // bytes of out_ that are in a frame whose header is written
  ReplyQueue out_;
  std::string text_;      // metadata_ points into it
  std::string trailers_;  // as AddTrailer packs them
  std::size_t plain_bytes_ = 0;
  std::size_t withheld_ = 0;  // bytes of the stream's window, while not reading
  std::size_t backlog_ = 0;   // bytes of the messages delivered meanwhile, decompressed
  std::size_t room_wanted_ = 0;
  std::size_t room_ = 0;                          // kept for an answer whose length is known
  std::unique_ptr<io::Reservation> reservation_;  // of a large answer to a read
  std::unique_ptr<Upload> upload_;
  Counted counted_;
  Time opened_at_ = 0;
  Time looked_at_ = 0;
  std::uint64_t progress_ = 0;  // as it was looked at
};

}  // namespace coppice::rpc
