#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <cstdint>

// nghttp2 has this from 1.67 on. A weak reference also finds it if the shared library is newer than
// the one that the program was built with.
// NOLINTNEXTLINE(readability-identifier-naming)
extern "C" [[gnu::weak]] void nghttp2_option_set_glitch_rate_limit(nghttp2_option* option,
                                                                   std::uint64_t burst,
                                                                   std::uint64_t rate);
// The same from 1.71 on.
// NOLINTNEXTLINE(readability-identifier-naming)
extern "C" [[gnu::weak]] void nghttp2_option_set_max_outbound_queue_size(nghttp2_option* option,
                                                                         std::size_t val);

namespace coppice::rpc {

// Whether nghttp2 ends a connection that sends too many frames which it ignores ("glitches").
inline bool HasGlitchLimit() {
  return nghttp2_option_set_glitch_rate_limit != nullptr;
}

// Frames that were in flight when we reset their stream are legal (RFC 9113, section 5.1). nghttp2
// 1.67 and 1.68 count them as glitches, and by default allow a burst of 1,000 (its issue 2597).
// This burst covers 20 frames on each stream of a full connection, and the rate one for each call
// that a thread can serve.
inline void AllowLateFrames(nghttp2_option* options) {
  constexpr std::uint64_t kBurst = 1'000'000;
  constexpr std::uint64_t kPerSecond = 250'000;
  if (HasGlitchLimit()) nghttp2_option_set_glitch_rate_limit(options, kBurst, kPerSecond);
}

// By default, nghttp2 1.71 fails a connection that receives anything while over 5,000 frames wait
// to be sent. Every call that waits for the socket or for a free stream has such a frame. Callers
// bound their own calls, and a server stops reading from a client that does not read.
inline void AllowQueuedFrames(nghttp2_option* options) {
  if (nghttp2_option_set_max_outbound_queue_size == nullptr) return;
  nghttp2_option_set_max_outbound_queue_size(options, SIZE_MAX);
}

}  // namespace coppice::rpc
