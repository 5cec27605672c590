#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/auth/rules.h"
#include "common/io/transport/transport.h"

namespace coppice::links {

// RulesSender keeps the proxies on an I/O loop's request connections up to date with the users and
// roles. The loop calls Update before it sends a reply or an event, so a proxy never holds data
// that is newer than its rules. Connections that lack the same changes share one encoding of them.
// Outlives the connections. Thread: its loop's.
class RulesSender {
 public:
  // `newest` returns the rules of the store's newest view.
  explicit RulesSender(std::function<const auth::RulesPtr&()> newest)
      : newest_(std::move(newest)) {}

  void OnOpen(io::Connection& connection);
  void OnClosed(const io::Connection& connection) { proxies_.erase(connection.id()); }
  // Sends what this connection lacks, if anything.
  void Update(const io::Connection& connection);
  // The same for all connections but congested ones, so that idle watches learn of a revocation.
  void UpdateAll();
  bool settled() const { return newest_() == all_have_; }  // UpdateAll has nothing to send

 private:
  struct Proxy {
    io::Connection* connection = nullptr;
    auth::RulesPtr sent{};
  };
  struct Encoded {
    auth::RulesPtr before;
    std::string payload;
  };
  void Send(Proxy& proxy, const auth::RulesPtr& rules);
  // The result is valid until the next call.
  const std::string& Encode(const auth::RulesPtr& before, const auth::RulesPtr& rules);

  const std::function<const auth::RulesPtr&()> newest_;
  std::map<std::uint64_t, Proxy> proxies_;  // by connection
  auth::RulesPtr all_have_;
  auth::RulesPtr encoded_for_;
  std::vector<Encoded> encoded_;  // the latest updates that lead to `encoded_for_`
};

}  // namespace coppice::links
