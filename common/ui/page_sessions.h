#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

namespace coppice::ui {

// PageSessions holds the sessions that were opened at this process. A signed session is valid at
// every node until it expires, so it stays here and the browser gets only a ticket for it. A logout
// therefore ends all copies of the ticket, and needs no quorum. Pure. Thread: one loop's.
class PageSessions {
 public:
  static constexpr std::size_t kSessionsMax = 1024;

  // Returns the ticket. If the table is full, the user with most sessions loses its idlest one.
  std::string Open(const std::string& user, const std::string& session);
  // Returns the session, or an empty string. A ticket may have the prefix "Bearer ".
  std::string Use(std::string_view ticket);
  void Close(std::string_view ticket);

 private:
  struct Entry {
    std::string user;
    std::string session;
    std::uint64_t used = 0;  // `uses_` at that time
  };

  void Evict();

  std::map<std::string, Entry> entries_;  // by the ticket's digest
  std::uint64_t uses_ = 0;
};

}  // namespace coppice::ui
