// The reply half of ServerCall: queueing messages, feeding nghttp2, status and trailers.

#include <algorithm>
#include <array>
#include <vector>

#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/base/flatten.h"
#include "common/base/log.h"
#include "common/rpc/call.h"
#include "common/rpc/call_observer.h"
#include "common/rpc/http/plain_streams.h"
#include "common/rpc/session.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kLargeReply = 16U << 10;
constexpr std::uint8_t kStatic = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE;

nghttp2_nv Nv(std::string_view name, std::string_view value, std::uint8_t flags) {
  return {reinterpret_cast<std::uint8_t*>(const_cast<char*>(name.data())),
          reinterpret_cast<std::uint8_t*>(const_cast<char*>(value.data())), name.size(),
          value.size(), flags};
}

std::string_view CodeText(StatusCode code) {
  static constexpr std::string_view kText[] = {"0", "1",  "2",  "3",  "4",  "5",  "6",  "7", "8",
                                               "9", "10", "11", "12", "13", "14", "15", "16"};
  const auto index = static_cast<std::size_t>(code);
  return index < std::size(kText) ? kText[index] : "2";
}

std::array<nghttp2_nv, 2> ResponseHeaders() {
  return {Nv(":status", "200", kStatic), Nv("content-type", "application/grpc", kStatic)};
}

// Precedes each value in ServerCall::trailers_.
struct PackedTrailer {
  const char* name;
  std::uint32_t name_size;
  std::uint32_t value_size;
};

ssize_t ReadSource(nghttp2_session* /*session*/, std::int32_t /*stream_id*/, std::uint8_t* /*buf*/,
                   std::size_t length, std::uint32_t* flags, nghttp2_data_source* source,
                   void* /*user*/) {
  return static_cast<ServerCall*>(source->ptr)->Read(length, *flags);
}

}  // namespace

COPPICE_FLATTEN void ServerCall::Write(std::span<const std::string_view> pieces) {
  if (!writable()) return;
  std::size_t total = 0;
  for (const std::string_view piece : pieces) total += piece.size();
  OpenReply(total);
  BufferPool& pool = session_->core().buffers;
  for (const std::string_view piece : pieces) out_.Append(piece, pool);
  CountReply();
  Resume();
}

void ServerCall::BeginParts(std::size_t total) {
  if (!writable()) return;
  OpenReply(total);
  parts_left_ = total;
  const std::size_t buffered = std::min(total, io::Reservation::kStreamBytes);
  if (unary()) room_ = std::min(buffered, session_->account()->max() / 4);
  if (reservation_ != nullptr) reservation_->Shrink(buffered);
  Count();
  Resume();
}

void ServerCall::AppendPart(std::string_view part) {
  if (!writable()) return;
  COPPICE_CHECK(part.size() <= parts_left_, "parts are no longer than was announced");
  parts_left_ -= part.size();
  out_.Append(part, session_->core().buffers);
  Count();
  Resume();
}

void ServerCall::AdoptPart(std::string&& part) {
  if (writable()) AppendShared(SharedBytes(std::move(part), core().options.memory));
}

void ServerCall::AppendShared(const SharedBytes& part) {
  if (!writable()) return;
  COPPICE_CHECK(part.size() <= parts_left_, "parts are no longer than was announced");
  parts_left_ -= part.size();
  out_.Append(part, session_->core().buffers);
  Count();
  Resume();
}

void ServerCall::OpenReply(std::size_t message_size) {
  COPPICE_CHECK(parts_left_ == 0, "a message ends before the next begins");
  COPPICE_CHECK(message_size <= UINT32_MAX, "gRPC has 32 bits for a message's length");
  if (observed_) method_->observer->OnSent(message_size);
  const bool streams = method_->client_streams || method_->server_streams;
  if (streams || message_size > kLargeReply) Interleave();
  if (!replied_) {
    replied_ = true;
    const auto headers = ResponseHeaders();
    nghttp2_data_provider provider{};
    provider.source.ptr = this;
    provider.read_callback = &ReadSource;
    nghttp2_submit_response(session_->raw(), stream_id_, headers.data(), headers.size(), &provider);
  }
  EndUpload();  // a client that does not read must not keep others from sending
  room_ = 0;
  char prefix[kPrefixSize];
  WritePrefix(prefix, static_cast<std::uint32_t>(message_size));
  out_.Append({prefix, kPrefixSize}, session_->core().buffers);
}

// Without this, nghttp2 sends equally urgent replies one whole after the other.
void ServerCall::Interleave() {
  if (std::exchange(incremental_, true)) return;
  const nghttp2_extpri extpri = {NGHTTP2_EXTPRI_DEFAULT_URGENCY, 1};
  nghttp2_session_change_extpri_stream_priority(session_->raw(), stream_id_, &extpri, 1);
}

void ServerCall::Resume() {
  if (out_.size() > kLowWater) above_low_ = true;
  if (deferred_) {
    deferred_ = false;
    nghttp2_session_resume_data(session_->raw(), stream_id_);
  }
  session_->WakeFlush();
}

COPPICE_FLATTEN void ServerCall::Finish(
    const Status& status, std::span<const std::pair<std::string_view, std::string_view>> trailers) {
  if (!writable()) return;
  if (plain_) return FailPlain(status);
  if (parts_left_ > 0 && heard_) {
    const SharedBytes rest = method_->handler->RestOfMessage(*this);
    if (rest.size() == parts_left_) AppendShared(rest);
  }
  StopWaiting();
  finished_ = working_ = true;
  above_low_ = false;
  const bool had_room = std::exchange(room_, 0) > 0;
  code_ = status.ok() ? StatusCode::kOk : status.code();
  if (parts_left_ > 0 && status.ok()) {
    COPPICE_LOG(kError, "rpc: {} ended {} bytes before its message did", method_->path,
                parts_left_);
    code_ = StatusCode::kInternal;
  }
  ReportEnd(code_);
  for (const auto& [name, value] : trailers) AddTrailer(name, value);
  if (!status.ok()) AddStatusMessage(status);
  if (parts_left_ > 0) return Truncate();
  CountRequest();
  if (had_room || !trailers_.empty()) CountReply();
  if (!replied_) return SubmitTrailersOnly();
  Resume();
}

void ServerCall::DropUnsent() {
  out_.Truncate(promised_, core().buffers);
  reservation_.reset();
}

void ServerCall::AddStatusMessage(const Status& status) {
  if (status.message().empty()) return;
  std::string encoded;
  AppendPercentEncoded(encoded, MessageOf(status));
  AddTrailer("grpc-message", encoded);
}

void ServerCall::AddTrailer(std::string_view name, std::string_view value) {
  PutLe(trailers_, PackedTrailer{name.data(), static_cast<std::uint32_t>(name.size()),
                                 static_cast<std::uint32_t>(value.size())});
  trailers_.append(value);
}

// Returns `first`, the status and the trailers. The result is valid until the loop's next such
// call.
COPPICE_FLATTEN std::span<const nghttp2_nv> ServerCall::StatusFields(
    std::span<const nghttp2_nv> first) {
  std::vector<nghttp2_nv>& fields = session_->core().fields;
  fields.assign(first.begin(), first.end());
  fields.push_back(Nv("grpc-status", CodeText(code_), kStatic));
  for (std::string_view rest = trailers_; !rest.empty();) {
    const auto packed = GetLe<PackedTrailer>(rest.data());
    const std::string_view name(packed.name, packed.name_size);
    // Values that differ from reply to reply would only wash out the HPACK table. The first
    // staleness is indexed all the same, so that later ones can refer to its name.
    const bool varies =
        name == "grpc-message" ||
        (name == "coppice-staleness" && std::exchange(session_->staleness_indexed_, true));
    const auto indexing = varies ? NGHTTP2_NV_FLAG_NO_INDEX : NGHTTP2_NV_FLAG_NONE;
    fields.push_back(Nv(name, rest.substr(sizeof(packed), packed.value_size),
                        NGHTTP2_NV_FLAG_NO_COPY_NAME | indexing));
    rest.remove_prefix(sizeof(packed) + packed.value_size);
  }
  return fields;
}

bool ServerCall::NeedsWholeMessages() const {
  return session_->peer_kind() == PeerKind::kProxiedGo;
}

void ServerCall::DropBacklog() {
  if (out_.size() > promised_) Truncate();
}

void ServerCall::Evict(const Status& status) {
  if (!finished_) {
    Finish(status, {});
  } else if (code_ == StatusCode::kOk && out_.size() > promised_) {
    code_ = status.code();
    trailers_.clear();
    AddStatusMessage(status);
  }
  DropBacklog();
  reservation_.reset();
  NotifyDone();
}

// Ends a failed call without the rest of its data. Trailers need no window, so they leave at once.
void ServerCall::Truncate() {
  DropUnsent();
  Count();
  if (std::exchange(silent_, true)) return;
  if (plain_) {
    nghttp2_submit_rst_stream(session_->raw(), NGHTTP2_FLAG_NONE, stream_id_, NGHTTP2_CANCEL);
  } else if (session_->peer_kind() == PeerKind::kDirectGo && !method_->client_streams) {
    session_->CloseSoon();  // not for a watch, which etcd's client also resumes after Internal
  } else {
    SubmitTrailers();
  }
  session_->WakeFlush();
}

void ServerCall::SubmitTrailersOnly() {
  EndUpload();
  replied_ = true;
  const auto headers = StatusFields(ResponseHeaders());
  nghttp2_submit_response(session_->raw(), stream_id_, headers.data(), headers.size(), nullptr);
  session_->WakeFlush();
}

void ServerCall::AnswerHttp(const char* http_status) {
  finished_ = replied_ = true;
  const nghttp2_nv header = Nv(":status", http_status, kStatic);
  nghttp2_submit_response(session_->raw(), stream_id_, &header, 1, nullptr);
  session_->WakeFlush();
}

void ServerCall::BeginPlain(int status, std::string_view content_type,
                            const PlainCall::Fields& fields, std::optional<std::size_t> size) {
  if (!writable()) return;
  replied_ = true;
  room_ = 0;
  EndUpload();
  const std::string code = std::to_string(status);
  const std::string length = std::to_string(size.value_or(0));
  std::vector<nghttp2_nv> headers = {Nv(":status", code, 0), Nv("content-type", content_type, 0)};
  if (size) headers.push_back(Nv("content-length", length, 0));
  for (const auto& [name, value] : fields) headers.push_back(Nv(name, value, 0));
  nghttp2_data_provider provider{};
  provider.source.ptr = this;
  provider.read_callback = &ReadSource;
  Interleave();
  nghttp2_submit_response(session_->raw(), stream_id_, headers.data(), headers.size(), &provider);
}

void ServerCall::AppendPlain(std::string_view body) {
  if (!writable() || bodiless_) return;
  out_.Append(body, session_->core().buffers);
  Count();
  Resume();
}

void ServerCall::EndPlain() {
  if (!writable()) return;
  StopWaiting();
  finished_ = working_ = true;
  above_low_ = false;
  Count();
  Resume();
}

// Of our own: the method's is in its answer.
void ServerCall::FailPlain(const Status& status) {
  if (AbortPlain(*this, status)) return;
  if (replied_) {
    finished_ = true;
    nghttp2_submit_rst_stream(session_->raw(), NGHTTP2_FLAG_NONE, stream_id_, NGHTTP2_CANCEL);
    return session_->WakeFlush();
  }
  Transcoder* const transcoder = session_->core().options.transcoder;
  const std::string text =
      transcoder == nullptr ? std::string(status.message()) : transcoder->ErrorText(status, false);
  BeginPlain(transcoder == nullptr ? 503 : transcoder->HttpStatusOf(status.code()),
             "application/json", {}, text.size());
  AppendPlain(text);
  EndPlain();
}

void ServerCall::SubmitTrailers() {
  if (trailers_.empty()) {
    const nghttp2_nv status = Nv("grpc-status", CodeText(code_), kStatic);
    nghttp2_submit_trailer(session_->raw(), stream_id_, &status, 1);
    return;
  }
  const auto fields = StatusFields({});
  nghttp2_submit_trailer(session_->raw(), stream_id_, fields.data(), fields.size());
}

ssize_t ServerCall::Read(std::size_t size, std::uint32_t& flags) {
  const std::size_t ready = out_.size();
  if (silent_ || (ready == 0 && !finished_)) {
    deferred_ = true;
    return NGHTTP2_ERR_DEFERRED;
  }
  const std::size_t take = std::min(size, ready);
  if (finished_ && take == ready) {
    flags |= NGHTTP2_DATA_FLAG_EOF;
    if (!plain_) {
      flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
      SubmitTrailers();
    }
  }
  if (take > 0) flags |= NGHTTP2_DATA_FLAG_NO_COPY;
  promised_ = static_cast<std::uint32_t>(take);
  return static_cast<ssize_t>(take);
}

COPPICE_FLATTEN void ServerCall::TakeInto(std::string& frame, std::size_t size,
                                          Insertions* insertions) {
  out_.MoveTo(frame, size, session_->core().buffers, insertions);
  promised_ = 0;
  CountReply();
  if (above_low_ && out_.size() < kLowWater) {
    above_low_ = false;
    session_->AddDrained(id_);
  }
}

void ServerCall::Shutdown() {
  if (heard_ && writable()) method_->handler->OnShutdown(*this);
}

void ServerCall::Drained() {
  if (heard_) method_->handler->OnDrained(*this);
}

}  // namespace coppice::rpc
