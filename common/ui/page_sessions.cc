#include "common/ui/page_sessions.h"

#include <algorithm>
#include <utility>

#include "common/auth/base64url.h"
#include "common/auth/simple_token.h"

namespace coppice::ui {
namespace {

// The time that a lookup takes must not reveal a prefix of a ticket.
std::string TicketDigest(std::string_view ticket) {
  constexpr std::string_view kBearer = "Bearer ";
  if (ticket.starts_with(kBearer)) ticket.remove_prefix(kBearer.size());
  return auth::KeyedDigest("ticket", ticket);
}

}  // namespace

std::string PageSessions::Open(const std::string& user, const std::string& session) {
  // Nobody else knows `session`, so nobody can guess the ticket.
  std::string ticket = auth::EncodeBase64Url(auth::KeyedDigest(session, std::to_string(++uses_)));
  entries_[TicketDigest(ticket)] = {user, session, uses_};
  if (entries_.size() > kSessionsMax) Evict();
  return ticket;
}

std::string PageSessions::Use(std::string_view ticket) {
  const auto found = entries_.find(TicketDigest(ticket));
  if (found == entries_.end()) return "";
  found->second.used = ++uses_;
  return found->second.session;
}

void PageSessions::Close(std::string_view ticket) {
  entries_.erase(TicketDigest(ticket));
}

void PageSessions::Evict() {
  std::map<std::string_view, int> counts;
  for (const auto& [digest, entry] : entries_) ++counts[entry.user];
  entries_.erase(std::ranges::min_element(entries_, {}, [&counts](const auto& each) {
    return std::pair(-counts[each.second.user], each.second.used);
  }));
}

}  // namespace coppice::ui
