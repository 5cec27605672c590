#include "common/rpc/server_core.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/rpc/call.h"
#include "common/rpc/nghttp2_limits.h"

namespace coppice::rpc {
namespace {

// Looked at in one go; more have to wait for the next tick.
constexpr int kLookedAtMax = 2'000;
// Answers to a client's SETTINGS and PINGs that wait to be sent. Nobody needs more, and each
// SETTINGS may have nghttp2 walk over all streams.
constexpr std::size_t kAcksMax = 32;
constexpr Micros kErrorLogInterval = 10 * kSecond;

}  // namespace

ServerCore::ServerCore(io::Loop& the_loop, const ServerOptions& the_options,
                       std::vector<MethodSpec> methods, HttpHandler http_handler)
    : loop(the_loop),
      options(the_options),
      http(std::move(http_handler)),
      deadlines(loop, [](DeadlineNode& node) { static_cast<ServerCall&>(node).Expire(); }),
      share(std::make_shared<Share>(options.memory, options.client_bytes_max)),
      methods_(std::move(methods)) {
  for (const MethodSpec& method : methods_) by_path_.emplace(method.path, &method);
  COPPICE_CHECK(nghttp2_option_new(&session_options) == 0);
  nghttp2_option_set_no_auto_window_update(session_options, 1);
  nghttp2_option_set_no_auto_ping_ack(session_options, 1);
  nghttp2_option_set_no_closed_streams(session_options, 1);
  // nghttp2 would scan every header of every request; RequestHead validates a repeated one once.
  nghttp2_option_set_no_http_messaging(session_options, 1);
  nghttp2_option_set_max_outbound_ack(session_options, kAcksMax);
  // nghttp2 would count every reset; ServerSession::OnReset counts the harmful ones.
  nghttp2_option_set_stream_reset_rate_limit(session_options, UINT32_MAX, UINT32_MAX);
  AllowLateFrames(session_options);
  AllowQueuedFrames(session_options);
}

ServerCore::~ServerCore() {
  nghttp2_option_del(session_options);
}

const MethodSpec* ServerCore::FindMethod(std::string_view path) const {
  const auto it = by_path_.find(path);
  return it == by_path_.end() ? nullptr : it->second;
}

void ServerCore::EndHangingCalls(Time now) {
  for (int i = 0; i < kLookedAtMax && !open_calls.empty(); ++i) {
    auto& call = static_cast<ServerCall&>(open_calls.front());
    if (call.looked_at() + options.patience > now) return;
    open_calls.Remove(call);
    open_calls.PushBack(call);
    call.EndIfHanging(now);
  }
}

void ServerCore::LogConnectionError(const io::Origin& client, const std::string& reason) {
  Time& next = next_error_log_[reason];
  if (loop.now() < next) return;
  next = loop.now() + kErrorLogInterval;
  COPPICE_LOG(kWarn, "rpc: closing the HTTP/2 connection of {}: {}", client.ToString(), reason);
}

void ServerCore::MakeChunk() {
  if (gone_.empty()) {
    gone_.push_back(static_cast<std::uint32_t>(chunks_.size()));
    chunks_.emplace_back();
  }
  const std::uint32_t index = gone_.back();
  gone_.pop_back();
  Chunk& chunk = chunks_[index];
  chunk.calls = std::make_unique<ServerCall[]>(kChunkCalls);
  for (std::uint32_t i = 0; i < kChunkCalls; ++i) {
    chunk.calls[i].SetId({index * kChunkCalls + i, chunk.generation});
    chunk.free_calls[i] = static_cast<std::uint8_t>(kChunkCalls - 1 - i);
  }
  chunk.free = kChunkCalls;
  chunk.place = static_cast<std::uint32_t>(roomy_.size());
  roomy_.push_back(index);
}

void ServerCore::LeaveRoomy(Chunk& chunk) {
  const std::uint32_t last = roomy_.back();
  roomy_[chunk.place] = last;
  chunks_[last].place = chunk.place;
  roomy_.pop_back();
}

// A late answer to one of its calls must find nothing: ids go on from the highest generation.
void ServerCore::GiveBack(std::uint32_t index) {
  Chunk& chunk = chunks_[index];
  LeaveRoomy(chunk);
  for (std::uint32_t i = 0; i < kChunkCalls; ++i) {
    chunk.generation = std::max(chunk.generation, chunk.calls[i].id().generation);
  }
  chunk.calls.reset();
  chunk.free = 0;
  gone_.push_back(index);
}

ServerCall& ServerCore::NewCall() {
  if (roomy_.empty()) MakeChunk();
  Chunk& chunk = chunks_[roomy_.back()];
  ServerCall& call = chunk.calls[chunk.free_calls[--chunk.free]];
  if (chunk.free == 0) roomy_.pop_back();
  ++calls_;
  return call;
}

void ServerCore::FreeCall(ServerCall& call) {
  const std::uint32_t index = call.id().slot / kChunkCalls;
  Chunk& chunk = chunks_[index];
  chunk.free_calls[chunk.free++] = static_cast<std::uint8_t>(call.id().slot % kChunkCalls);
  --calls_;
  if (chunk.free == 1) {
    chunk.place = static_cast<std::uint32_t>(roomy_.size());
    roomy_.push_back(index);
  }
  const std::size_t made = (chunks_.size() - gone_.size()) * kChunkCalls;
  if (chunk.free == kChunkCalls && made - calls_ > kFreeCallsMax) GiveBack(index);
}

ServerCall* ServerCore::Find(CallId id) {
  const std::size_t index = id.slot / kChunkCalls;
  if (index >= chunks_.size() || chunks_[index].calls == nullptr) return nullptr;
  ServerCall& call = chunks_[index].calls[id.slot % kChunkCalls];
  return call.id() == id && call.writable() ? &call : nullptr;
}

}  // namespace coppice::rpc
