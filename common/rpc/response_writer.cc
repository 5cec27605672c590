#include "common/rpc/response_writer.h"

#include <algorithm>
#include <array>
#include <vector>

#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/base/flatten.h"
#include "common/base/free_memory.h"
#include "common/rpc/framing.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kLargeReply = 16U << 10;
constexpr std::size_t kTrailersKept = 512;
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

// Precedes each value in ResponseWriter::trailers_.
struct PackedTrailer {
  const char* name;
  std::uint32_t name_size;
  std::uint32_t value_size;
};

}  // namespace

void ResponseWriter::Open(Wire& wire, std::int32_t stream_id) {
  wire_ = &wire;
  stream_id_ = stream_id;
  promised_ = 0;
  code_ = StatusCode::kOk;
  head_ = Head::kNone;
  flow_ = Flow::kPolled;
  finished_ = bodiless_ = interleaved_ = false;
  parts_left_ = 0;
}

void ResponseWriter::Close() {
  out_.Clear(wire_->core.buffers);
  if (trailers_.capacity() > kTrailersKept) FreeMemory(trailers_);
  trailers_.clear();
}

void ResponseWriter::SubmitHeaders(
    std::span<const std::pair<std::string_view, std::string_view>> metadata) {
  COPPICE_CHECK(!begun(), "headers precede the first message");
  head_ = Head::kGrpc;
  const auto first = ResponseHeaders();
  std::vector<nghttp2_nv>& fields = wire_->core.fields;
  fields.assign(first.begin(), first.end());
  for (const auto& [name, value] : metadata) {
    fields.push_back(Nv(name, value, NGHTTP2_NV_FLAG_NO_COPY_NAME));
  }
  nghttp2_submit_response(wire_->session, stream_id_, fields.data(), fields.size(), &provider_);
}

void ResponseWriter::BeginMessage(std::size_t size, bool streams) {
  COPPICE_CHECK(parts_left_ == 0, "a message ends before the next begins");
  COPPICE_CHECK(size <= UINT32_MAX, "gRPC has 32 bits for a message's length");
  if (streams || size > kLargeReply) Interleave();
  if (!begun()) {
    head_ = Head::kGrpc;
    const auto headers = ResponseHeaders();
    nghttp2_submit_response(wire_->session, stream_id_, headers.data(), headers.size(), &provider_);
  }
  char prefix[kPrefixSize];
  WritePrefix(prefix, static_cast<std::uint32_t>(size));
  Append({prefix, kPrefixSize});
}

void ResponseWriter::AppendPart(std::string_view part) {
  COPPICE_CHECK(part.size() <= parts_left_, "parts are no longer than was announced");
  parts_left_ -= part.size();
  Append(part);
}

void ResponseWriter::AppendPart(const SharedBytes& part) {
  COPPICE_CHECK(part.size() <= parts_left_, "parts are no longer than was announced");
  parts_left_ -= part.size();
  out_.Append(part, wire_->core.buffers);
}

// Without this, nghttp2 sends equally urgent replies one whole after the other.
void ResponseWriter::Interleave() {
  if (std::exchange(interleaved_, true)) return;
  const nghttp2_extpri extpri = {NGHTTP2_EXTPRI_DEFAULT_URGENCY, 1};
  nghttp2_session_change_extpri_stream_priority(wire_->session, stream_id_, &extpri, 1);
}

void ResponseWriter::Flush() {
  if (!begun()) return SubmitTrailersOnly();
  if (out_.size() > Call::kLowWater) above_low_ = true;
  if (flow_ != Flow::kDeferred) return;
  flow_ = Flow::kPolled;
  nghttp2_session_resume_data(wire_->session, stream_id_);
}

StatusCode ResponseWriter::Finish(
    const Status& status, std::span<const std::pair<std::string_view, std::string_view>> trailers) {
  Finish();
  for (const auto& [name, value] : trailers) AddTrailer(name, value);
  if (!status.ok()) {
    code_ = status.code();
    AddStatusMessage(status);
  } else if (parts_left_ > 0) {
    code_ = StatusCode::kInternal;
  }
  return code_;
}

void ResponseWriter::Retract(const Status& status) {
  if (code_ != StatusCode::kOk || !has_backlog()) return;
  code_ = status.code();
  trailers_.clear();
  AddStatusMessage(status);
}

bool ResponseWriter::Silence() {
  out_.Truncate(promised_, wire_->core.buffers);
  return std::exchange(flow_, Flow::kSilent) != Flow::kSilent;
}

void ResponseWriter::Reset(std::uint32_t error) {
  nghttp2_submit_rst_stream(wire_->session, NGHTTP2_FLAG_NONE, stream_id_, error);
}

void ResponseWriter::AddStatusMessage(const Status& status) {
  if (status.message().empty()) return;
  std::string encoded;
  AppendPercentEncoded(encoded, MessageOf(status));
  AddTrailer("grpc-message", encoded);
}

void ResponseWriter::AddTrailer(std::string_view name, std::string_view value) {
  PutLe(trailers_, PackedTrailer{name.data(), static_cast<std::uint32_t>(name.size()),
                                 static_cast<std::uint32_t>(value.size())});
  trailers_.append(value);
}

// Returns `first`, the status and the trailers. The result is valid until the loop's next such
// call.
COPPICE_FLATTEN std::span<const nghttp2_nv> ResponseWriter::StatusFields(
    std::span<const nghttp2_nv> first) {
  std::vector<nghttp2_nv>& fields = wire_->core.fields;
  fields.assign(first.begin(), first.end());
  fields.push_back(Nv("grpc-status", CodeText(code_), kStatic));
  for (std::string_view rest = trailers_; !rest.empty();) {
    const auto packed = GetLe<PackedTrailer>(rest.data());
    const std::string_view name(packed.name, packed.name_size);
    // Values that differ from reply to reply would only wash out the HPACK table. The owner's
    // first is indexed all the same, so that later ones can refer to its name.
    const bool varies =
        name == "grpc-message" || (name == wire_->core.options.keys.varying_trailer &&
                                   std::exchange(wire_->varying_indexed, true));
    const auto indexing = varies ? NGHTTP2_NV_FLAG_NO_INDEX : NGHTTP2_NV_FLAG_NONE;
    fields.push_back(Nv(name, rest.substr(sizeof(packed), packed.value_size),
                        NGHTTP2_NV_FLAG_NO_COPY_NAME | indexing));
    rest.remove_prefix(sizeof(packed) + packed.value_size);
  }
  return fields;
}

void ResponseWriter::SubmitTrailersOnly() {
  head_ = Head::kGrpc;
  const auto headers = StatusFields(ResponseHeaders());
  nghttp2_submit_response(wire_->session, stream_id_, headers.data(), headers.size(), nullptr);
}

void ResponseWriter::FinishHttp(const char* http_status) {
  Finish();
  head_ = Head::kPlain;
  const nghttp2_nv header = Nv(":status", http_status, kStatic);
  nghttp2_submit_response(wire_->session, stream_id_, &header, 1, nullptr);
}

void ResponseWriter::BeginPlain(int status, std::string_view content_type,
                                const PlainCall::Fields& fields, std::optional<std::size_t> size) {
  head_ = Head::kPlain;
  const std::string code = std::to_string(status);
  const std::string length = std::to_string(size.value_or(0));
  std::vector<nghttp2_nv> headers = {Nv(":status", code, 0), Nv("content-type", content_type, 0)};
  if (size) headers.push_back(Nv("content-length", length, 0));
  for (const auto& [name, value] : fields) headers.push_back(Nv(name, value, 0));
  Interleave();
  nghttp2_submit_response(wire_->session, stream_id_, headers.data(), headers.size(), &provider_);
}

void ResponseWriter::SubmitTrailers() {
  if (trailers_.empty()) {
    const nghttp2_nv status = Nv("grpc-status", CodeText(code_), kStatic);
    nghttp2_submit_trailer(wire_->session, stream_id_, &status, 1);
    return;
  }
  const auto fields = StatusFields({});
  nghttp2_submit_trailer(wire_->session, stream_id_, fields.data(), fields.size());
}

ssize_t ResponseWriter::Read(std::size_t size, std::uint32_t& flags) {
  const std::size_t ready = out_.size();
  if (silent()) return NGHTTP2_ERR_DEFERRED;
  if (ready == 0 && !finished_) {
    flow_ = Flow::kDeferred;
    return NGHTTP2_ERR_DEFERRED;
  }
  const std::size_t take = std::min(size, ready);
  if (finished_ && take == ready) {
    flags |= NGHTTP2_DATA_FLAG_EOF;
    if (head_ == Head::kGrpc) {
      flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
      SubmitTrailers();
    }
  }
  if (take > 0) flags |= NGHTTP2_DATA_FLAG_NO_COPY;
  promised_ = static_cast<std::uint32_t>(take);
  return static_cast<ssize_t>(take);
}

bool ResponseWriter::MoveTo(std::string& frame, std::size_t size, Insertions* insertions) {
  out_.MoveTo(frame, size, wire_->core.buffers, insertions);
  promised_ = 0;
  return above_low_ && out_.size() < Call::kLowWater && std::exchange(above_low_, false);
}

}  // namespace coppice::rpc
