#pragma once

#include <cstdint>
#include <map>
#include <string_view>
#include <vector>

#include "common/api/authenticator.h"
#include "common/auth/rules.h"
#include "common/auth/rules_wire.h"
#include "common/io/transport/transport.h"
#include "proxy/requests/coalescer.h"

namespace coppice::proxy {

// SharedReadCheck keeps a proxy loop's copy of the users and roles, and checks answers against it.
//
// Backends check every request, and send their rules before any answer or event that depends on
// them. A client that shares another's read is checked here when the answer comes. If it fails, its
// read is sent again by itself, for a backend to refuse. The proxy itself refuses only what a
// backend has allowed under older rules than the proxy's. Thread: its loop's.
class SharedReadCheck {
 public:
  // `authenticator` need not be constructed yet.
  explicit SharedReadCheck(api::Authenticator& authenticator) : authenticator_(authenticator) {}

  const auth::Rules* rules() const { return rules_.get(); }  // null until a backend has sent any
  bool enabled() const { return auth::IsEnabled(rules()); }
  // Returns false if the update is malformed.
  bool TakeRules(std::uint64_t connection, std::string_view update);
  // Events that another loop has received come with that loop's rules.
  const auth::RulesPtr& shared_rules() const { return rules_; }
  void AdoptRules(const auth::RulesPtr& rules) {
    if (rules != nullptr && (rules_ == nullptr || rules->index > rules_->index)) rules_ = rules;
  }
  void ConnectionLost(std::uint64_t connection) { sent_rules_.erase(connection); }

  // The rest is only for use while enabled().

  // Gives the group's clients that may not read its keys groups of their own, and returns those.
  std::vector<GroupId> DetachUnauthorized(Time now, Coalescer& coalescer, GroupId id);
  bool HasNewestRules(const io::Connection* backend) const;
  // Checks a request that a backend without the newest rules has answered. `reads_keys`: it is a
  // Range or a read-only Txn.
  Status Recheck(const api::Request& request, bool reads_keys);

 private:
  api::Authenticator& authenticator_;
  auth::RulesPtr rules_;
  std::map<std::uint64_t, auth::ReceivedRules> sent_rules_;  // by connection
};

}  // namespace coppice::proxy
