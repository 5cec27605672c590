#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

namespace coppice::rpc {

// RequestFlow follows the input of one HTTP/2 stream: its length, its end and its window. Its owner
// wakes the connection. Thread: the loop's.
class RequestFlow {
 public:
  enum class State : std::uint8_t { kOpen, kEnded, kMalformed };

  RequestFlow() = default;
  RequestFlow(nghttp2_session* session, std::int32_t stream_id)
      : session_(session), stream_id_(stream_id) {}

  std::int32_t stream_id() const { return stream_id_; }
  State state() const { return state_; }
  std::size_t received() const { return received_; }
  std::optional<std::size_t> length() const { return length_; }  // content-length
  void SetLength(std::optional<std::int64_t> length) { length_ = length; }

  // These return false if the input is to be ignored.
  bool OnData(std::size_t bytes) {
    received_ += bytes;
    if (length_ && received_ > *length_) ResetMalformed();
    return state_ == State::kOpen;
  }
  bool OnEnd() {
    if (length_ && received_ != *length_) ResetMalformed();
    if (state_ != State::kOpen) return false;
    state_ = State::kEnded;
    return true;
  }
  [[gnu::cold, gnu::noinline]] void ResetMalformed() {
    if (std::exchange(state_, State::kMalformed) == State::kMalformed) return;
    nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream_id_, NGHTTP2_PROTOCOL_ERROR);
  }

  // Gives the window of all received bytes back. Also announces those that were too few for a
  // WINDOW_UPDATE before the initial window shrank.
  void Consume() {
    nghttp2_session_consume_stream(session_, stream_id_,
                                   received_ - std::exchange(consumed_, received_));
  }
  // Lets the client send `total` bytes in all. Returns by how much the window has grown.
  std::size_t Extend(std::size_t total) {
    if (total <= received_) return 0;
    const std::int64_t missing =
        static_cast<std::int64_t>(total - received_) -
        nghttp2_session_get_stream_effective_local_window_size(session_, stream_id_) +
        nghttp2_session_get_stream_effective_recv_data_length(session_, stream_id_);
    if (missing <= 0) return 0;
    nghttp2_submit_window_update(session_, NGHTTP2_FLAG_NONE, stream_id_,
                                 static_cast<std::int32_t>(missing));
    return static_cast<std::size_t>(missing);
  }

  // A paused stream of requests (Call::SetReading) counts the messages that still arrive.
  bool paused() const { return paused_; }
  std::size_t backlog() const { return backlog_; }
  void SetPaused(bool paused) {
    paused_ = paused;
    backlog_ = 0;
  }
  void OnDelivered(std::size_t bytes) {
    if (paused_) backlog_ += bytes;
  }

 private:
  nghttp2_session* session_ = nullptr;
  std::int32_t stream_id_ = 0;
  State state_ = State::kOpen;
  bool paused_ = false;
  std::optional<std::size_t> length_;
  std::size_t received_ = 0;
  std::size_t consumed_ = 0;
  std::size_t backlog_ = 0;
};

}  // namespace coppice::rpc
