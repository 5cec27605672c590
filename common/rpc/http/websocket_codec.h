#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace coppice::rpc {

// WebSocketCodec does a server's WebSocket framing (RFC 6455), without I/O or extensions. It
// reassembles fragments, answers pings and close frames, and closes after a protocol violation or a
// message above the limit. Thread: its owner's.
class WebSocketCodec {
 public:
  enum class CloseCode : std::uint16_t {
    kNormal = 1000,
    kGoingAway = 1001,
    kProtocolError = 1002,
    kInvalidText = 1007,
    kPolicyViolation = 1008,
    kTooBig = 1009,
  };

  explicit WebSocketCodec(std::size_t message_bytes_max) : message_bytes_max_(message_bytes_max) {}

  // Appends each text or binary message that `bytes` completes to `lines`, followed by a newline.
  void Receive(std::string_view bytes, std::string& lines);
  // These do nothing once it is closed. `reason` has at most 123 bytes.
  void SendText(std::string_view text);
  void Close(CloseCode code, std::string_view reason = {});
  void CloseTooBig();
  void DiscardMessages();  // from now on, only control frames are read
  // Moves the frames that are to be sent to the end of `out`.
  void Produce(std::string& out);

  bool closed() const { return closed_; }                // no frame follows those that Produce has
  bool in_message() const { return !message_.empty(); }  // part of one has arrived
  std::size_t message_bytes() const { return message_.size(); }
  std::size_t unsent_bytes() const { return out_.size(); }
  std::size_t held_bytes() const { return control_.capacity() + message_.size() + out_.capacity(); }

 private:
  enum class Opcode : std::uint8_t;

  Opcode opcode() const;
  bool in_control_frame() const;
  bool HeaderIsComplete() const;
  void BeginFrame();
  void ReadPayload(std::string_view& bytes);
  void EndFrame(std::string& lines);
  void AnswerClose();
  void Send(Opcode type, std::string_view payload);

  const std::size_t message_bytes_max_;
  bool closed_ = false;
  bool discards_ = false;
  std::string header_;  // of the frame being received; at most 14 bytes
  std::uint64_t payload_bytes_ = 0;
  std::uint64_t received_bytes_ = 0;    // of the payload
  std::optional<Opcode> message_type_;  // from a message's first frame to the end of its last
  std::string control_;  // the payload of a control frame, which may interrupt a message
  std::string message_;
  std::string out_;
};

}  // namespace coppice::rpc
