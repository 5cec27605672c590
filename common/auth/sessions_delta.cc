#include "common/auth/sessions_delta.h"

#include <cstdint>
#include <utility>
#include <vector>

#include "common/base/coding.h"

namespace coppice::auth {
namespace {

// An exception has this, or 1 + the seconds from the session's last use to the clock.
constexpr std::uint64_t kSessionRemoved = 0;

// Returns the table that is expected at the clock of `next`. This is part of the wire format.
std::vector<Sessions::Renewal> PredictRenewals(const Sessions& base, const Sessions& next) {
  std::vector<Sessions::Renewal> predicted;
  if (next.clock < base.clock) return predicted;  // a new token key has reset the clock
  predicted.reserve(base.renewed.size());
  for (Sessions::Renewal renewal : base.renewed) {
    if (base.clock - renewal.used <= base.step) renewal.used += next.clock - base.clock;
    if (renewal.used >= next.oldest) predicted.push_back(renewal);
  }
  return predicted;
}

}  // namespace

std::string EncodeSessionsDelta(const Sessions& base, const Sessions& sessions) {
  std::string out;
  PutLe(out, sessions.clock);
  PutLe(out, sessions.oldest);
  PutLe(out, sessions.step);
  std::uint64_t previous = 0;
  const auto put = [&](std::uint64_t session, std::uint64_t value) {
    PutVarint(out, session - std::exchange(previous, session));
    PutVarint(out, value);
  };
  const std::vector<Sessions::Renewal> predicted = PredictRenewals(base, sessions);
  auto guess = predicted.begin();
  for (const Sessions::Renewal& renewal : sessions.renewed) {
    for (; guess != predicted.end() && guess->session < renewal.session; ++guess) {
      put(guess->session, kSessionRemoved);
    }
    const bool known = guess != predicted.end() && guess->session == renewal.session;
    if (!known || guess->used != renewal.used) {
      put(renewal.session, std::uint64_t{sessions.clock - renewal.used} + 1);
    }
    if (known) ++guess;
  }
  for (; guess != predicted.end(); ++guess) put(guess->session, kSessionRemoved);
  return out;
}

bool DecodeSessionsDelta(std::string_view bytes, const Sessions& base, Sessions& sessions) {
  WireReader in(bytes);
  if (!in.Fixed(sessions.clock) || !in.Fixed(sessions.oldest) || !in.Fixed(sessions.step)) {
    return false;
  }
  const std::vector<Sessions::Renewal> predicted = PredictRenewals(base, sessions);
  sessions.renewed.reserve(predicted.size());
  auto guess = predicted.begin();
  std::uint64_t session = 0;
  for (bool first = true; !in.done(); first = false) {
    std::uint64_t gap = 0;
    std::uint64_t value = 0;
    if (!in.Varint(gap) || !in.Varint(value)) return false;
    if (!first && session + gap <= session) return false;
    session += gap;
    while (guess != predicted.end() && guess->session < session) {
      sessions.renewed.push_back(*guess++);
    }
    if (guess != predicted.end() && guess->session == session) ++guess;
    if (value == kSessionRemoved) continue;
    if (value - 1 > sessions.clock) return false;
    sessions.renewed.push_back({session, sessions.clock - static_cast<std::uint32_t>(value - 1)});
  }
  sessions.renewed.insert(sessions.renewed.end(), guess, predicted.end());
  return sessions.step > 0;
}

}  // namespace coppice::auth
