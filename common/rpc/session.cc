#include "common/rpc/session.h"

#include <algorithm>
#include <climits>

#include "common/base/check.h"
#include "common/base/flatten.h"

namespace coppice::rpc {
namespace {

// Far from the end of the ids, so that what is under way can end (gRPC servers do the same).
constexpr std::int32_t kStreamIdMax = 1 << 30;
constexpr int kPingStrikesMax = 3;
constexpr std::size_t kDataHeaderSize = 9;
constexpr Micros kRetryRoom = 100 * kMillisecond;
constexpr Micros kCloseGrace = kSecond;
constexpr Micros kCloseCheckInterval = 10 * kMillisecond;
constexpr Micros kLongLivedAfter = kSecond;

std::string DescribeGoAway(std::uint32_t error, std::string_view reason) {
  return std::string(nghttp2_http2_strerror(error))
      .append(reason.empty() ? "" : ": ")
      .append(reason);
}

bool SetsInitialWindow(const nghttp2_settings& settings) {
  return std::any_of(settings.iv, settings.iv + settings.niv, [](const auto& entry) {
    return entry.settings_id == NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE;
  });
}

}  // namespace

// nghttp2's callbacks: C functions that find the session and pass on.
struct ServerSession::Callbacks {
  // The stream's other headers are then only passed over.
  static constexpr int kResetStream = NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;

  static ServerSession& Self(void* user) { return *static_cast<ServerSession*>(user); }

  COPPICE_FLATTEN static int BeginHeaders(nghttp2_session*, const nghttp2_frame* frame,
                                          void* user) {
    Self(user).head_call_ = nullptr;
    if (frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
      Self(user).OnRequestHeaders(frame->hd.stream_id);
    }
    return 0;
  }

  static int Header(nghttp2_session*, const nghttp2_frame* frame, nghttp2_rcbuf* name,
                    nghttp2_rcbuf* value, std::uint8_t, void* user) {
    ServerSession& self = Self(user);
    if (self.head_call_ == nullptr) return Trailer(self, frame->hd.stream_id, name, value);
    return self.head_.Add(name, value, self.head_call_->text()) ? 0 : kResetStream;
  }

  [[gnu::noinline]] static int Trailer(ServerSession& self, std::int32_t stream_id,
                                       nghttp2_rcbuf* name, nghttp2_rcbuf* value) {
    if (RequestHead::IsValidTrailer(name, value)) return 0;
    if (ServerCall* call = self.CallOf(stream_id)) call->ResetMalformed();
    return kResetStream;
  }

  COPPICE_FLATTEN static int FrameReceived(nghttp2_session*, const nghttp2_frame* frame,
                                           void* user) {
    Self(user).OnFrame(*frame);
    return 0;
  }

  static int Data(nghttp2_session*, std::uint8_t, std::int32_t stream_id, const std::uint8_t* data,
                  std::size_t size, void* user) {
    Self(user).received_bytes_ += size;
    Self(user).bytes_moved_ += size;
    if (ServerCall* call = Self(user).CallOf(stream_id); call != nullptr) {
      call->Receive({reinterpret_cast<const char*>(data), size});
    }
    return 0;
  }

  static int FrameSent(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    Self(user).OnFrameSent(*frame);
    return 0;
  }

  static int SendData(nghttp2_session*, nghttp2_frame* frame, const std::uint8_t* header,
                      std::size_t size, nghttp2_data_source* source, void* user) {
    ServerSession& self = Self(user);
    if (self.FramesAreFull()) return NGHTTP2_ERR_WOULDBLOCK;
    COPPICE_DCHECK(frame->data.padlen == 0);
    self.frames_->append(reinterpret_cast<const char*>(header), kDataHeaderSize);
    self.recent_ = static_cast<ServerCall*>(source->ptr);
    self.recent_->TakeInto(*self.frames_, size, self.insertions_);
    self.bytes_moved_ += size;
    (void)frame;
    return 0;
  }

  static int StreamClosed(nghttp2_session*, std::int32_t stream_id, std::uint32_t, void* user) {
    ServerSession& self = Self(user);
    ServerCall* call = self.CallOf(stream_id);
    if (call == nullptr) return 0;
    if (self.head_call_ == call) self.head_call_ = nullptr;
    self.Unlink(*call);
    call->Close();
    return 0;
  }

  static const nghttp2_session_callbacks* Get() {
    static const nghttp2_session_callbacks* const kCallbacks = [] {
      nghttp2_session_callbacks* set = nullptr;
      COPPICE_CHECK(nghttp2_session_callbacks_new(&set) == 0);
      nghttp2_session_callbacks_set_on_begin_headers_callback(set, &BeginHeaders);
      nghttp2_session_callbacks_set_on_header_callback2(set, &Header);
      nghttp2_session_callbacks_set_on_frame_recv_callback(set, &FrameReceived);
      nghttp2_session_callbacks_set_on_data_chunk_recv_callback(set, &Data);
      nghttp2_session_callbacks_set_on_frame_send_callback(set, &FrameSent);
      nghttp2_session_callbacks_set_send_data_callback(set, &SendData);
      nghttp2_session_callbacks_set_on_stream_close_callback(set, &StreamClosed);
      return set;
    }();
    return kCallbacks;
  }
};

ServerSession::ServerSession(ServerCore& core, Host& host, int listener,
                             std::shared_ptr<Account> account)
    : core_(core),
      host_(host),
      listener_(listener),
      head_(core),
      admission_(account != nullptr ? std::move(account) : std::make_shared<Account>(core.share),
                 [&host] { host.WakeFlush(); }),
      idle_since_(core.loop.now()),
      last_received_(core.loop.now()) {
  COPPICE_CHECK(nghttp2_session_server_new3(&session_, Callbacks::Get(), this, core.session_options,
                                            core.memory.get()) == 0);
  wire_.session = session_;
  SubmitSettings();
}

bool ServerSession::EndCalls(int& calls_left) {
  Abandon();
  for (; calls_ != nullptr && calls_left > 0; --calls_left) {
    ServerCall& call = *calls_;
    Unlink(call);
    nghttp2_session_set_stream_user_data(session_, call.stream_id(), nullptr);
    call.Close();
  }
  return calls_ == nullptr;
}

ServerSession::~ServerSession() {
  int all = INT_MAX;
  EndCalls(all);
  nghttp2_session_del(session_);
  if (retry_ != 0) core_.loop.Cancel(retry_);
  if (limit_timer_ != 0) core_.loop.Cancel(limit_timer_);
  if (close_timer_ != 0) core_.loop.Cancel(close_timer_);
}

void ServerSession::SubmitSettings() {
  const nghttp2_settings_entry settings[] = {
      {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, static_cast<std::uint32_t>(streams_max_)},
      {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, windows_.stream()},
      {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE,
       static_cast<std::uint32_t>(core_.options.header_list_bytes_max)},
      {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
  };
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, std::size(settings));
  AdjustWindows();
}

bool ServerSession::Receive(std::string_view bytes) {
  last_received_ = core_.loop.wake_time();
  const ssize_t taken = nghttp2_session_mem_recv(
      session_, reinterpret_cast<const std::uint8_t*>(bytes.data()), bytes.size());
  if (taken < 0) Fail(nghttp2_strerror(static_cast<int>(taken)));
  host_.WakeFlush();
  return !broken_;
}

bool ServerSession::FramesAreFull() const {
  return frames_->size() + (insertions_ == nullptr ? 0 : insertions_->bytes()) >= frames_max_;
}

void ServerSession::Produce(std::string& out, std::size_t size_max, Insertions* insertions) {
  insertions_ = insertions;
  frames_ = &out;
  frames_max_ = size_max;
  if (probe_ack_.IsDue(bytes_moved_, admission_.responses().unsent)) ReleaseProbeAck();
  while (!FramesAreFull()) {
    const std::uint8_t* data = nullptr;
    const ssize_t size = nghttp2_session_mem_send(session_, &data);
    if (size < 0) Fail(nghttp2_strerror(static_cast<int>(size)));
    if (size <= 0) break;
    out.append(reinterpret_cast<const char*>(data), static_cast<std::size_t>(size));
  }
  frames_ = nullptr;
  for (std::size_t i = 0; i < drained_.size(); ++i) {
    if (ServerCall* call = core_.Find(drained_[i]); call != nullptr) call->OnDrained();
  }
  drained_.clear();
  if (admission_.any_waits()) GiveTurns();
  if (AdjustWindows()) host_.WakeFlush();
}

void ServerSession::GiveTurns() {
  const Micros pause = CallMemory::GiveTurns(admission_) ? 0 : kRetryRoom;
  if (retry_ != 0 || !admission_.any_waits()) return;
  retry_ = core_.loop.RunAt(core_.loop.now() + pause, [this] {
    retry_ = 0;
    core_.share->Refresh();
    host_.WakeFlush();
  });
}

std::size_t ServerSession::QueuedMax() const {
  return std::min(windows_.QueuedMax(WindowLoad()), core_.options.client_bytes_max);
}

void ServerSession::EndForHeaders() {
  GoAway(NGHTTP2_ENHANCE_YOUR_CALM, "the headers of a request did not arrive whole in time");
  host_.WakeFlush();
}

bool ServerSession::finished() const {
  if (closed_) return true;
  if (draining_ == Draining::kFinal && calls_ == nullptr &&
      nghttp2_session_want_write(session_) == 0) {
    return true;
  }
  return nghttp2_session_want_read(session_) == 0 && nghttp2_session_want_write(session_) == 0;
}

ServerCall* ServerSession::CallOf(std::int32_t stream_id) {
  if (recent_ != nullptr && recent_->stream_id() == stream_id) return recent_;
  recent_ = static_cast<ServerCall*>(nghttp2_session_get_stream_user_data(session_, stream_id));
  return recent_;
}

void ServerSession::OnRequestHeaders(std::int32_t stream_id) {
  ServerCall& call = core_.NewCall();
  call.Open(*this, stream_id);
  call.session_prev = nullptr;
  call.session_next = calls_;
  if (calls_ != nullptr) calls_->session_prev = &call;
  calls_ = &call;
  nghttp2_session_set_stream_user_data(session_, stream_id, &call);
  head_.Clear();
  head_call_ = recent_ = &call;
  ScheduleStreamLimit();
  if (stream_id >= kStreamIdMax && draining_ == Draining::kNo) Drain();
}

void ServerSession::Unlink(ServerCall& call) {
  recent_ = nullptr;
  (call.session_prev == nullptr ? calls_ : call.session_prev->session_next) = call.session_next;
  if (call.session_next != nullptr) call.session_next->session_prev = call.session_prev;
  if (calls_ == nullptr) idle_since_ = core_.loop.wake_time();
}

void ServerSession::OnHeaderBlock(const nghttp2_frame& frame) {
  const bool ends = (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  ServerCall* const call = CallOf(frame.hd.stream_id);
  head_call_ = nullptr;
  if (call == nullptr) return;
  if (frame.headers.cat != NGHTTP2_HCAT_REQUEST) {
    if (!ends) call->ResetMalformed();  // only trailers may follow the request's headers
  } else if (!head_.IsWellFormed() || (ends && head_.content_length() > 0)) {
    call->ResetMalformed();
  } else {
    call->Start(head_);
    if (calls_shut_down_) call->Shutdown();
  }
}

void ServerSession::OnFrame(const nghttp2_frame& frame) {
  switch (frame.hd.type) {
    case NGHTTP2_HEADERS:
      OnHeaderBlock(frame);
      [[fallthrough]];
    case NGHTTP2_DATA:
      // Padding uses up window too.
      if ((frame.hd.flags & (NGHTTP2_FLAG_END_STREAM | NGHTTP2_FLAG_PADDED)) == 0) return;
      if (ServerCall* call = CallOf(frame.hd.stream_id); call != nullptr) {
        (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 ? call->HalfClose() : call->EnsureWindow();
      }
      return;
    case NGHTTP2_RST_STREAM:
      OnReset(frame.hd.stream_id);
      return;
    case NGHTTP2_SETTINGS:
      return OnSettings(frame.settings);
    case NGHTTP2_WINDOW_UPDATE:
      if (ServerCall* call = CallOf(frame.hd.stream_id); call != nullptr) call->OnSendWindow();
      return;
    case NGHTTP2_PING:
      OnPing(frame);
      return;
    default:
      return;
  }
}

void ServerSession::OnPing(const nghttp2_frame& frame) {
  if ((frame.hd.flags & NGHTTP2_FLAG_ACK) != 0) {
    const bool keep_alive = std::exchange(ping_sent_, kNever) != kNever;
    if (!keep_alive && draining_ == Draining::kAnnounced) AskToReconnect();
    return;
  }
  const bool withheld =
      ProbeAck::IsProbe(frame.ping.opaque_data) && !broken_ &&
      probe_ack_.Withhold(bytes_moved_, admission_.responses().unsent, host_.round_trip());
  if (!withheld) AcknowledgePing(frame.ping.opaque_data);
  const Time now = core_.loop.wake_time();
  // A bandwidth probe always follows a DATA frame, so it is no strike under any minimum interval.
  const bool strike =
      !sent_since_ping_ && now - last_ping_ < core_.options.connection.ping_interval_min;
  ping_strikes_ = strike ? ping_strikes_ + 1 : 0;
  last_ping_ = now;
  sent_since_ping_ = false;
  if (ping_strikes_ >= kPingStrikesMax) GoAway(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_pings");
}

void ServerSession::AcknowledgePing(const std::uint8_t* payload) {
  if (broken_ || nghttp2_submit_ping(session_, NGHTTP2_FLAG_ACK, payload) == 0) return;
  GoAway(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_pings");
}

void ServerSession::ReleaseProbeAck() {
  if (!probe_ack_.Release(bytes_moved_)) return;
  AcknowledgePing(ProbeAck::kPayload.data());
  host_.WakeFlush();
}

// Canceling calls at once starts work without regard to the stream limit (CVE-2023-44487). Other
// resets are ordinary traffic: etcd's Go client ends each KeepAliveOnce with one.
void ServerSession::OnReset(std::int32_t stream_id) {
  const ServerCall* const call = CallOf(stream_id);
  const Time now = core_.loop.wake_time();
  if (broken_ || call == nullptr || call->replied()) return;
  if (now - call->opened_at() >= kLongLivedAfter) return;
  const ServerOptions& options = core_.options;
  const Micros cost = kSecond / std::max<Micros>(static_cast<Micros>(options.reset_per_second), 1);
  resets_paid_at_ = std::max(resets_paid_at_, now) + cost;
  if (resets_paid_at_ - now > cost * static_cast<Micros>(options.reset_burst)) {
    GoAway(NGHTTP2_ENHANCE_YOUR_CALM,
           "too many calls were canceled right after they began: use longer timeouts");
  }
}

void ServerSession::ScheduleStreamLimit() {
  const bool near_limit =
      admission_.requests().open / kCallBytes + core_.options.streams_max / 2 >= streams_max_;
  if (!near_limit || limit_timer_ != 0) return;
  if (streams_max_ == core_.options.connection.streams_cap) return;
  limit_timer_ = core_.loop.RunAt(core_.loop.now() + kLongLivedAfter, [this] {
    limit_timer_ = 0;
    RaiseStreamLimit(core_.loop.now());
    ScheduleStreamLimit();
  });
}

// Clients queue calls beyond the stream limit. If watches or lock waiters filled it, nothing else
// would get through, not even the Unlock that they wait for. The limit stays below Overfull.
void ServerSession::RaiseStreamLimit(Time now) {
  const std::size_t affordable = std::min<std::size_t>(
      admission_.account()->max() / kCallBytes * 3 / 4, core_.options.connection.streams_cap);
  if (affordable <= streams_max_) return;
  std::size_t wanted = core_.options.streams_max;
  for (const ServerCall* call = calls_; call != nullptr; call = call->session_next) {
    if (call->with_handler() && now - call->opened_at() >= kLongLivedAfter) ++wanted;
  }
  if (wanted <= streams_max_) return;
  streams_max_ = std::min(wanted, affordable);
  SubmitSetting(NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, static_cast<std::uint32_t>(streams_max_));
}

ReceiveWindows::Load ServerSession::WindowLoad() const {
  return {.queued = admission_.requests().queued,
          .arriving = admission_.uploads().small + admission_.uploads().large,
          .open = admission_.requests().open,
          .account_max = admission_.account()->max(),
          .received = received_bytes_,
          .uploads_wait = admission_.uploads_wait()};
}

bool ServerSession::AdjustWindows() {
  const auto credit = static_cast<std::size_t>(nghttp2_session_get_local_window_size(session_));
  if (windows_.Steady(admission_.requests().queued, credit)) return false;
  const ReceiveWindows::Load load = WindowLoad();
  if (windows_.AdjustStream(load, credit, settings_unacknowledged_ == 0)) {
    SubmitSetting(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, windows_.stream());
  }
  const auto increment = static_cast<std::int32_t>(windows_.Refill(load, credit));
  if (increment > 0) nghttp2_submit_window_update(session_, NGHTTP2_FLAG_NONE, 0, increment);
  return increment > 0;
}

void ServerSession::SubmitSetting(std::int32_t id, std::uint32_t value) {
  const nghttp2_settings_entry entry = {id, value};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, &entry, 1);
  ++settings_unacknowledged_;
  host_.WakeFlush();
}

void ServerSession::OnSettings(const nghttp2_settings& settings) {
  push_disabled_ = push_disabled_ || DisablesPush(settings);
  if (SetsInitialWindow(settings)) {
    for (ServerCall* call = calls_; call != nullptr; call = call->session_next)
      call->OnSendWindow();
  }
  if ((settings.hd.flags & NGHTTP2_FLAG_ACK) == 0) return;
  --settings_unacknowledged_;
  if (windows_.stream() == kStreamWindow) return;
  for (ServerCall* call = calls_; call != nullptr; call = call->session_next) call->EnsureWindow();
}

void ServerSession::GoAway(std::uint32_t error, std::string_view reason) {
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE,
                        nghttp2_session_get_last_proc_stream_id(session_), error,
                        reinterpret_cast<const std::uint8_t*>(reason.data()), reason.size());
  if (error != NGHTTP2_NO_ERROR) Fail(DescribeGoAway(error, reason));
}

void ServerSession::Fail(const std::string& reason) {
  if (!std::exchange(broken_, true)) core_.LogConnectionError(origin(), reason);
}

void ServerSession::OnGoAwaySent(const nghttp2_goaway& frame) {
  // nghttp2 answers most protocol errors itself, and returns no error for them.
  if (frame.error_code != NGHTTP2_NO_ERROR && !broken_) {
    const std::string_view reason(reinterpret_cast<const char*>(frame.opaque_data),
                                  frame.opaque_data_len);
    core_.LogConnectionError(origin(), DescribeGoAway(frame.error_code, reason));
  }
  // A PING that was submitted with the GOAWAY would overtake it. Its answer would then not prove
  // that the client has stopped opening streams, and the final GOAWAY would refuse some.
  if (draining_ == Draining::kAnnounced) nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
}

void ServerSession::OnFrameSent(const nghttp2_frame& frame) {
  if (frame.hd.type == NGHTTP2_GOAWAY) return OnGoAwaySent(frame.goaway);
  if (frame.hd.type != NGHTTP2_DATA && frame.hd.type != NGHTTP2_HEADERS) return;
  sent_since_ping_ = true;
  if ((frame.hd.flags & NGHTTP2_FLAG_END_STREAM) == 0) return;
  // A client that has not half-closed would keep its half of the stream open for ever.
  const ServerCall* call = CallOf(frame.hd.stream_id);
  if (call != nullptr && !call->half_closed()) {
    nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, frame.hd.stream_id, NGHTTP2_NO_ERROR);
  }
}

void ServerSession::Drain() {
  AskToReconnect();
  ShutDownCalls();
}

bool ServerSession::HasLongCall() const {
  for (const ServerCall* call = calls_; call != nullptr; call = call->session_next) {
    if (!call->unary() || core_.loop.now() - call->opened_at() >= kLongLivedAfter) return true;
  }
  return false;
}

void ServerSession::ShutDownCalls() {
  if (std::exchange(calls_shut_down_, true)) return;
  for (ServerCall* call = calls_; call != nullptr; call = call->session_next) call->Shutdown();
}

void ServerSession::AskToReconnect() {
  if (draining_ == Draining::kNo) {
    draining_ = Draining::kAnnounced;
    nghttp2_submit_shutdown_notice(session_);
  } else if (draining_ == Draining::kAnnounced) {
    draining_ = Draining::kFinal;
    GoAway(NGHTTP2_NO_ERROR, "");
  }
  host_.WakeFlush();
}

void ServerSession::CloseSoon() {
  if (closed_ || close_timer_ != 0) return;
  if (draining_ == Draining::kNo) AskToReconnect();
  CloseWhenQuiet(core_.loop.now() + kCloseGrace);
}

void ServerSession::CloseWhenQuiet(Time latest) {
  close_timer_ = core_.loop.RunAt(core_.loop.now() + kCloseCheckInterval, [this, latest] {
    close_timer_ = 0;
    bool busy = draining_ != Draining::kFinal;
    for (const ServerCall* call = calls_; call != nullptr && !busy; call = call->session_next) {
      busy = call->unary() && !call->silent();
    }
    if (busy && core_.loop.now() < latest) return CloseWhenQuiet(latest);
    closed_ = true;
    host_.WakeFlush();
  });
}

bool ServerSession::Tick(Time now) {
  // A client that does not take our last words has had its time.
  if (broken_) return ++ticks_broken_ < 2;
  const auto credit = static_cast<std::size_t>(nghttp2_session_get_local_window_size(session_));
  if (windows_.Tick(received_bytes_, credit)) {
    SubmitSetting(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, windows_.stream());
  }
  ReleaseProbeAck();
  const ConnectionOptions& options = core_.options.connection;
  if (!options.pings_clients()) return true;
  if (ping_sent_ != kNever) {
    if (last_received_ > ping_sent_) {
      ping_sent_ = kNever;
    } else {
      return now - ping_sent_ <= options.keepalive_timeout;
    }
  }
  if (now - last_received_ >= options.keepalive_interval) {
    ping_sent_ = now;
    nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
    host_.WakeFlush();
  }
  return true;
}

}  // namespace coppice::rpc
