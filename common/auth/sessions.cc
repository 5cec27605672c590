#include "common/auth/sessions.h"

#include <algorithm>

namespace coppice::auth {

std::uint32_t Sessions::LastUse(std::uint64_t session) const {
  const auto found = std::lower_bound(
      renewed.begin(), renewed.end(), session,
      [](const Renewal& renewal, std::uint64_t wanted) { return renewal.session < wanted; });
  if (found != renewed.end() && found->session == session) return found->used;
  return static_cast<std::uint32_t>(session >> 32);
}

bool Sessions::CanContinue(std::uint64_t session, std::uint32_t ttl) const {
  const std::uint32_t used = LastUse(session);
  const bool in_table = used != session >> 32;
  return used >= oldest && used <= clock && clock - used <= (in_table ? ttl : step);
}

Sessions Sessions::AfterTick(std::uint32_t ttl, const std::vector<std::uint64_t>& used) const {
  Sessions next{.clock = clock + step, .oldest = oldest, .step = TickSeconds(ttl)};
  // A use counts as of the start of its tick, and may take another tick to reach the leader.
  const std::uint32_t lifetime = ttl + 2 * std::max(step, next.step);
  if (next.clock >= lifetime) next.oldest = std::max(oldest, next.clock - lifetime + 1);

  std::size_t vacant = kRenewedSessionsMax - std::min(kRenewedSessionsMax, renewed.size());
  auto known = renewed.begin();
  const auto keep = [&next](const Renewal& renewal) {
    if (renewal.used >= next.oldest) next.renewed.push_back(renewal);
  };
  for (const std::uint64_t session : used) {
    while (known != renewed.end() && known->session < session) keep(*known++);
    const std::uint64_t login = session >> 32;
    if (known != renewed.end() && known->session == session) {
      ++known;
    } else if (login >= oldest && login < clock && vacant > 0) {
      --vacant;
    } else {
      continue;
    }
    keep({session, clock});
  }
  std::for_each(known, renewed.end(), keep);
  return next;
}

std::uint32_t TtlSeconds(Micros ttl) {
  constexpr Micros kYearSeconds = Micros{366} * 24 * 3600;
  return static_cast<std::uint32_t>(std::clamp<Micros>(ttl / kSecond, 1, kYearSeconds));
}

std::uint32_t TickSeconds(std::uint32_t ttl) {
  return std::clamp<std::uint32_t>(ttl / 8, 1, 600);
}

}  // namespace coppice::auth
