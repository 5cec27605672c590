#include "common/rpc/http/websocket_codec.h"

#include <fmt/format.h>

#include <boost/beast/websocket/detail/utf8_checker.hpp>
#include <span>

#include "common/base/free_memory.h"

namespace coppice::rpc {
namespace {

// A header has two bytes, an optional extended length and the masking key (RFC 6455, section 5.2).
constexpr std::uint8_t kFrameFinal = 0x80;  // in the first byte
constexpr std::uint8_t kFrameReserved = 0x70;
constexpr std::uint8_t kFrameMasked = 0x80;  // in the second byte
constexpr std::size_t kFrameKeyBytes = 4;
constexpr std::size_t kFrameShortMax = 125;
constexpr std::uint8_t kFrameLength16 = 126;
constexpr std::uint8_t kFrameLength64 = 127;

// The second byte's length field for a payload of `size` bytes.
std::uint8_t FrameLengthField(std::uint64_t size) {
  if (size <= kFrameShortMax) return static_cast<std::uint8_t>(size);
  return size <= UINT16_MAX ? kFrameLength16 : kFrameLength64;
}

std::size_t ExtendedLengthBytes(std::uint8_t field) {
  if (field <= kFrameShortMax) return 0;
  return field == kFrameLength16 ? 2 : 8;
}

std::uint64_t FrameInteger(std::string_view bytes) {
  std::uint64_t value = 0;
  for (const char byte : bytes) value = value << 8 | static_cast<std::uint8_t>(byte);
  return value;
}

void PutFrameInteger(std::string& out, std::uint64_t value, std::size_t bytes) {
  while (bytes-- > 0) out.push_back(static_cast<char>(value >> (8 * bytes)));
}

bool IsUtf8(std::string_view text) {
  return boost::beast::websocket::detail::check_utf8(text.data(), text.size());
}

}  // namespace

enum class WebSocketCodec::Opcode : std::uint8_t {
  kContinuation = 0,
  kText = 1,
  kBinary = 2,
  kClose = 8,
  kPing = 9,
  kPong = 10,
};

WebSocketCodec::Opcode WebSocketCodec::opcode() const {
  return static_cast<Opcode>(header_[0] & 0x0f);
}

bool WebSocketCodec::in_control_frame() const {
  return opcode() >= Opcode::kClose;
}

bool WebSocketCodec::HeaderIsComplete() const {
  if (header_.size() < 2) return false;
  const std::size_t key_bytes = (header_[1] & kFrameMasked) != 0 ? kFrameKeyBytes : 0;
  return header_.size() == 2 + ExtendedLengthBytes(header_[1] & 0x7f) + key_bytes;
}

void WebSocketCodec::Receive(std::string_view bytes, std::string& lines) {
  while (!bytes.empty() && !closed_) {
    if (HeaderIsComplete()) {
      ReadPayload(bytes);
    } else {
      header_.push_back(bytes.front());
      bytes.remove_prefix(1);
      if (!HeaderIsComplete()) continue;
      BeginFrame();
    }
    if (closed_ || received_bytes_ < payload_bytes_) continue;
    EndFrame(lines);
    header_.clear();
    control_.clear();
  }
}

void WebSocketCodec::BeginFrame() {
  const std::uint8_t field = header_[1] & 0x7f;
  const std::string_view extended = std::string_view(header_).substr(2, ExtendedLengthBytes(field));
  payload_bytes_ = extended.empty() ? field : FrameInteger(extended);
  received_bytes_ = 0;
  const bool continues = opcode() == Opcode::kContinuation;
  const bool well_formed = (header_[0] & kFrameReserved) == 0 && (header_[1] & kFrameMasked) != 0 &&
                           field == FrameLengthField(payload_bytes_) && payload_bytes_ <= INT64_MAX;
  const bool allowed =
      in_control_frame()
          ? opcode() <= Opcode::kPong && (header_[0] & kFrameFinal) != 0 && extended.empty()
          : opcode() <= Opcode::kBinary && continues == message_type_.has_value();
  if (!well_formed || !allowed) return Close(CloseCode::kProtocolError);
  if (in_control_frame()) return;
  if (payload_bytes_ > message_bytes_max_ - message_.size()) return CloseTooBig();
  if (!continues) message_type_ = opcode();
}

// Memory grows with the bytes that arrive, not with the length that the header announces.
void WebSocketCodec::ReadPayload(std::string_view& bytes) {
  const std::string_view key = std::string_view(header_).substr(header_.size() - kFrameKeyBytes);
  const std::string_view part = bytes.substr(0, payload_bytes_ - received_bytes_);
  bytes.remove_prefix(part.size());
  if (discards_ && !in_control_frame()) {
    received_bytes_ += part.size();
    return;
  }
  std::string& payload = in_control_frame() ? control_ : message_;
  for (char& byte : std::span(payload.append(part)).last(part.size())) {
    byte = static_cast<char>(byte ^ key[received_bytes_++ % kFrameKeyBytes]);
  }
}

void WebSocketCodec::EndFrame(std::string& lines) {
  if (opcode() == Opcode::kClose) return AnswerClose();
  if (opcode() == Opcode::kPing) return Send(Opcode::kPong, control_);
  if (opcode() == Opcode::kPong || (header_[0] & kFrameFinal) == 0) return;
  if (message_type_ == Opcode::kText && !IsUtf8(message_)) return Close(CloseCode::kInvalidText);
  if (lines.empty()) lines.swap(message_);
  if (!discards_) lines.append(message_).push_back('\n');
  FreeMemory(message_);
  message_type_.reset();
}

void WebSocketCodec::AnswerClose() {
  if (const std::string_view payload = control_; !payload.empty()) {
    const std::uint64_t code = FrameInteger(payload.substr(0, 2));  // a single byte is too low
    const bool may_be_sent = (code >= 1000 && code <= 1003) || (code >= 1007 && code <= 1014) ||
                             (code >= 3000 && code <= 4999);  // section 7.4, and IANA's registry
    if (!may_be_sent) return Close(CloseCode::kProtocolError);
    if (!IsUtf8(payload.substr(2))) return Close(CloseCode::kInvalidText);
  }
  Send(Opcode::kClose, control_);
}

void WebSocketCodec::Send(Opcode type, std::string_view payload) {
  if (closed_) return;
  closed_ = type == Opcode::kClose;
  const std::uint8_t field = FrameLengthField(payload.size());
  out_.push_back(static_cast<char>(kFrameFinal | static_cast<std::uint8_t>(type)));
  out_.push_back(static_cast<char>(field));
  PutFrameInteger(out_, payload.size(), ExtendedLengthBytes(field));
  out_ += payload;
}

void WebSocketCodec::SendText(std::string_view text) {
  Send(Opcode::kText, text);
}

void WebSocketCodec::Close(CloseCode code, std::string_view reason) {
  std::string payload;
  PutFrameInteger(payload, static_cast<std::uint16_t>(code), 2);
  Send(Opcode::kClose, payload.append(reason));
}

void WebSocketCodec::CloseTooBig() {
  Close(CloseCode::kTooBig, fmt::format("request is larger than {} bytes", message_bytes_max_));
}

void WebSocketCodec::DiscardMessages() {
  discards_ = true;
  FreeMemory(message_);
}

void WebSocketCodec::Produce(std::string& out) {
  out += out_;
  FreeMemory(out_);
}

}  // namespace coppice::rpc
