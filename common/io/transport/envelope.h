#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/consistency.h"
#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::io {

// How the sender knows who its client is.
enum class AuthenticatedBy : std::uint8_t {
  kNone = 0,           // it does not; the receiver checks the token, if there is one
  kToken = 1,          // it checked the token when a long call began, and sends the user and epoch
  kCertificate = 2,    // the user is the certificate's common name
  kCluster = 3,        // there is no client: the request is the sender's own
  kAcceptedToken = 4,  // it accepts the token's kind and signature; the receiver checks the rest
};

// What goes in front of the client's bytes in a forwarded request (frame kRequest).
// The receiver believes it: whoever is admitted to a peer port has full access.
struct Envelope {
  std::string_view principal;
  AuthenticatedBy authenticated_by = AuthenticatedBy::kNone;
  std::string_view token;
  std::uint64_t epoch = 0;   // with kToken
  Micros deadline_left = 0;  // 0 = none
  Consistency consistency;
  std::uint8_t hops = 0;
  std::uint64_t client = 0;      // tells the sender's clients apart; 0 = unknown
  std::uint64_t trace_high = 0;  // W3 trace context; 0 = none
  std::uint64_t trace_low = 0;
  std::uint64_t span = 0;
  // Of a write: the client's address at the first node, as in io::Origin. Port 0 = unknown.
  std::uint64_t address_high = 0;
  std::uint64_t address_low = 0;
  std::uint16_t port = 0;
  ReadPacing pacing;
};

void PutEnvelope(std::string& out, const Envelope& envelope);
// Reads the envelope at the front of `data` and removes it, leaving the request's bytes; the views
// point into `data`. False if malformed.
bool ReadEnvelope(std::string_view& data, Envelope& envelope);

// At the end of each successful kReply's last frame: who served it, and of a read from what view.
struct ReplyTail {
  std::uint64_t served_by = 0;
  // How old the view was when the request had come in, in eighths of a millisecond; UINT32_MAX =
  // not a read. So it is at most that and the time since the request was sent, by the sender's
  // clock.
  std::uint32_t staleness_ms_x8 = UINT32_MAX;
  std::uint8_t mode = 0;          // ReadMode
  Revision compact_revision = 0;  // 0 = not a read, or never compacted
  // As in api::Served. The wire keeps three digits, and at most 24.7 s.
  std::uint64_t keys = 0;
  std::uint64_t work_ms = 0;
};
constexpr std::size_t kReplyTailSize = 24;
void PutReplyTail(std::string& out, const ReplyTail& tail);
ReplyTail ReadReplyTail(std::string_view last24);

}  // namespace coppice::io
