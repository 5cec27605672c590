#pragma once

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/rpc/call.h"
#include "common/rpc/connection_admission.h"
#include "common/rpc/peer_kind.h"
#include "common/rpc/probe_ack.h"
#include "common/rpc/receive_windows.h"
#include "common/rpc/request_head.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {

// The HTTP/2 side of one connection, without its socket: bytes in, bytes out, calls between.
// Thread: the loop's. Receive, Produce and the destructor are never called from within a handler.
class ServerSession {
 public:
  // Who moves the bytes. Outlives the session.
  class Host {
   public:
    virtual ~Host() = default;
    virtual void WakeFlush() = 0;  // Produce has something to say at the end of this turn
    virtual io::Origin origin() const { return {}; }             // the client
    virtual std::uint64_t delivered_bytes() const { return 0; }  // as Call's
    virtual bool PeerHasClosed() const { return false; }         // even behind unread input
    virtual bool encrypted() const { return false; }
    virtual std::string_view common_name() const { return {}; }  // as Call's
    virtual Micros round_trip() const { return 0; }              // 0: unknown
  };

  // What the client makes the server hold is counted in `account`; null: it has one of its own.
  ServerSession(ServerCore& core, Host& host, int listener,
                std::shared_ptr<Account> account = nullptr);
  ~ServerSession();  // ends the calls that are left
  ServerSession(const ServerSession&) = delete;
  ServerSession& operator=(const ServerSession&) = delete;

  // Ends up to `calls_left` calls of a connection that is gone, and counts them down. True: none is
  // left.
  bool EndCalls(int& calls_left);
  // Returns false if the connection is beyond repair: what Produce still has (a GOAWAY) is sent,
  // then it is closed.
  bool Receive(std::string_view bytes);
  // Appends frames to `out` until it has `size_max` bytes or nothing is left to send.
  // Large pieces go to `insertions`, unless that is null, and count towards `size_max`.
  void Produce(std::string& out, std::size_t size_max, Insertions* insertions = nullptr);
  // Nothing is left to read or to write.
  bool finished() const;

  // GOAWAY that still admits what the client has under way, and a PING; its answer, or the second
  // call, brings the final GOAWAY. The session is finished once its calls are.
  [[gnu::noinline]] void Drain();
  // Like Drain, but the calls are not told and may last. The client makes new calls on a new
  // connection.
  void AskToReconnect();
  // Asks the client to reconnect, and finishes once its other unary calls have, or after a second.
  void CloseSoon();
  PeerKind peer_kind() const {
    if (!head_.seen_go()) return PeerKind::kOther;
    return push_disabled_ ? PeerKind::kProxiedGo : PeerKind::kDirectGo;
  }
  void ShutDownCalls();      // the other half of Drain
  bool HasLongCall() const;  // a stream, or a call such as Lock that has been open for a while
  std::int32_t last_stream() const { return nghttp2_session_get_last_proc_stream_id(session_); }
  bool announced_goaway() const { return draining_ != Draining::kNo; }
  // tonic fails the calls that it has queued when it notices a GOAWAY, and does not retry them.
  bool tolerates_goaway() const { return !head_.from_tonic(); }
  Time last_received() const { return last_received_; }
  // Keep-alive; to be called now and then. False: the client is gone.
  bool Tick(Time now);
  // Counts as input for the keep-alive: the client was taking our output at that time.
  void NoteAlive(Time at) { last_received_ = std::max(last_received_, at); }

  // The client has closed the connection, so only those of its further calls start that clean up.
  void Abandon() {
    abandoned_ = true;
    if (peer_closed_ != nullptr) *peer_closed_ = true;
  }
  bool abandoned() const { return abandoned_; }
  std::shared_ptr<const bool> ConnectionClosed() {  // as Call's
    if (peer_closed_ == nullptr) peer_closed_ = std::make_shared<bool>();
    *peer_closed_ = abandoned_ || host_.PeerHasClosed();
    return peer_closed_;
  }
  // Whether a call of a MethodSpec::keeps_alive method is open.
  bool keeps_alive() const { return keep_alives_ > 0; }
  void CountKeepAlives(int change) { keep_alives_ += change; }

  ServerCore& core() { return core_; }
  ResponseWriter::Wire& wire() { return wire_; }
  int listener() const { return listener_; }
  ConnectionState& connection_state() { return connection_state_; }
  io::Origin origin() const { return host_.origin(); }
  std::uint64_t delivered_bytes() const { return host_.delivered_bytes(); }
  ReceiveWindows& windows() { return windows_; }
  bool encrypted() const { return host_.encrypted(); }
  std::string_view common_name() const { return common_name_; }
  void WakeFlush() { host_.WakeFlush(); }
  void AddDrained(CallId id) { drained_.push_back(id); }
  // Since when it has had no call; kNever while it has one.
  Time idle_since() const { return calls_ == nullptr ? idle_since_ : kNever; }

  // --- What the client may hold, for its calls.
  ConnectionAdmission& admission() { return admission_; }
  std::size_t queued_bytes() const { return admission_.responses().ready; }
  // So much waits to be worked on that more is refused; or, when memory is short, thousands of
  // streams are open.
  bool Overfull() const {
    constexpr std::size_t kOpenFree = 2U << 20;
    const std::size_t max = admission_.account()->max();
    const ConnectionAdmission::RequestUsage& requests = admission_.requests();
    if (requests.open > kOpenFree && requests.open > max) return true;
    return requests.queued > max && requests.queued > QueuedMax();
  }
  std::uint64_t received_bytes() const { return received_bytes_; }  // of all requests
  std::uint64_t bytes_moved() const { return bytes_moved_; }  // either way, since the beginning
  void EndForHeaders();  // a header block does not end: no other frame can come

 private:
  struct Callbacks;

  void SubmitSettings();
  void OnRequestHeaders(std::int32_t stream_id);
  void OnHeaderBlock(const nghttp2_frame& frame);
  void OnFrame(const nghttp2_frame& frame);
  [[gnu::noinline]] void OnPing(const nghttp2_frame& frame);
  void AcknowledgePing(const std::uint8_t* payload);
  void ReleaseProbeAck();
  [[gnu::noinline]] void OnReset(std::int32_t stream_id);
  void SubmitSetting(std::int32_t id, std::uint32_t value);
  [[gnu::noinline]] void OnSettings(const nghttp2_settings& settings);
  bool AdjustWindows();  // true: a WINDOW_UPDATE is queued
  ReceiveWindows::Load WindowLoad() const;
  void ScheduleStreamLimit();
  void RaiseStreamLimit(Time now);
  void OnFrameSent(const nghttp2_frame& frame);
  ServerCall* CallOf(std::int32_t stream_id);
  void Unlink(ServerCall& call);
  bool FramesAreFull() const;
  void GoAway(std::uint32_t error, std::string_view reason);
  [[gnu::noinline]] void OnGoAwaySent(const nghttp2_goaway& frame);
  void Fail(const std::string& reason);
  void GiveTurns();
  std::size_t QueuedMax() const;
  void CloseWhenQuiet(Time latest);

  ServerCore& core_;
  Host& host_;
  const std::string common_name_{host_.common_name()};  // calls may outlive the TLS filter
  const int listener_;
  ConnectionState connection_state_;
  nghttp2_session* session_ = nullptr;
  ResponseWriter::Wire wire_{core_};
  RequestHead head_;
  ServerCall* head_call_ = nullptr;  // whose header block is arriving
  ServerCall* recent_ = nullptr;     // saves lookups, as a call's frames tend to be adjacent
  ServerCall* calls_ = nullptr;
  std::string* frames_ = nullptr;     // during Produce
  Insertions* insertions_ = nullptr;  // likewise
  std::size_t frames_max_ = 0;
  std::vector<CallId> drained_;

  ConnectionAdmission admission_;
  std::uint64_t received_bytes_ = 0;
  io::Loop::TimerId retry_ = 0;  // other clients may have made room
  std::uint64_t bytes_moved_ = 0;
  Time idle_since_;
  // As last announced.
  std::size_t streams_max_ =
      std::min(core_.options.streams_max, core_.options.connection.streams_cap);
  ReceiveWindows windows_{core_.options.memory};
  int settings_unacknowledged_ = 1;
  io::Loop::TimerId limit_timer_ = 0;
  Time resets_paid_at_ = 0;  // when the rate limit will have made up for all resets so far

  enum class Draining { kNo, kAnnounced, kFinal };
  Draining draining_ = Draining::kNo;
  bool calls_shut_down_ = false;
  bool push_disabled_ = false;
  bool abandoned_ = false;
  std::shared_ptr<bool> peer_closed_;  // null until a call asks for it
  bool closed_ = false;                // by CloseSoon
  io::Loop::TimerId close_timer_ = 0;
  bool broken_ = false;
  int ticks_broken_ = 0;
  int keep_alives_ = 0;
  Time last_received_;
  Time ping_sent_ = kNever;  // our own, unanswered
  Time last_ping_ = -kNever;
  ProbeAck probe_ack_;
  int ping_strikes_ = 0;
  bool sent_since_ping_ = true;  // a HEADERS or DATA frame
};

}  // namespace coppice::rpc
