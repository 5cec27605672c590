#pragma once

#include <nghttp2/nghttp2.h>

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/base/account.h"
#include "common/rpc/buffers.h"
#include "common/rpc/call_list.h"
#include "common/rpc/deadlines.h"
#include "common/rpc/nghttp2_memory.h"
#include "common/rpc/server.h"

namespace coppice::rpc {

class ServerCall;

// What a Server's connections share: methods, limits, pools, and the slab of calls.
// Thread: the loop's; outlives the connections.
class ServerCore {
 public:
  ServerCore(io::Loop& loop, const ServerOptions& options, std::vector<MethodSpec> methods,
             HttpHandler http);
  ~ServerCore();
  ServerCore(const ServerCore&) = delete;
  ServerCore& operator=(const ServerCore&) = delete;

  const MethodSpec* FindMethod(std::string_view path) const;  // null if there is none

  ServerCall& NewCall();
  void FreeCall(ServerCall& call);
  ServerCall* Find(CallId id);  // a call that is open; null otherwise
  std::size_t calls() const { return calls_; }

  // The client of each call that has been open for ServerOptions::patience is to have sent its
  // request, and to take its answer: ends the calls where it does neither.
  void EndHangingCalls(Time now);

  // Logs why the server ends an HTTP/2 connection, at most once in 10 s for each reason. Reasons
  // are kept, so they must not contain anything that a client has sent.
  void LogConnectionError(const io::Origin& client, const std::string& reason);

  io::Loop& loop;
  const ServerOptions options;
  const HttpHandler http;
  Nghttp2Memory memory;
  BufferPool buffers;
  std::vector<nghttp2_nv> fields;  // of the header block being submitted; kept for its memory
  Deadlines deadlines;
  const std::shared_ptr<Share> share;  // of what this loop's clients may make the process hold
  CallList<OpenCalls> open_calls;      // those looked at longest ago first
  nghttp2_option* session_options = nullptr;
  Time say_refused_at = 0;  // when the next client whose TLS is no good is logged

 private:
  // Calls are made and freed by the chunk, so that one client's many leave nothing behind.
  static constexpr std::uint32_t kChunkCalls = 64;
  static constexpr std::size_t kFreeCallsMax = 1024;
  struct Chunk {
    std::unique_ptr<ServerCall[]> calls;  // null: given back
    std::uint32_t generation = 0;         // that calls begin with when they are made anew
    std::uint32_t place = 0;              // in roomy_
    std::uint32_t free = 0;               // so many of the next one's are of calls not in use
    std::array<std::uint8_t, kChunkCalls> free_calls{};
  };
  void MakeChunk();
  void GiveBack(std::uint32_t index);
  void LeaveRoomy(Chunk& chunk);

  const std::vector<MethodSpec> methods_;
  std::unordered_map<std::string_view, const MethodSpec*> by_path_;
  std::vector<Chunk> chunks_;
  std::vector<std::uint32_t> roomy_;  // chunks that have calls to give
  std::vector<std::uint32_t> gone_;   // those that were given back
  std::size_t calls_ = 0;
  std::unordered_map<std::string, Time> next_error_log_;  // by reason
};

}  // namespace coppice::rpc
