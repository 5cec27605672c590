#include "common/links/rules_sender.h"

#include <string>

#include "common/auth/rules_wire.h"

namespace coppice::links {

void RulesSender::OnOpen(io::Connection& connection) {
  if (connection.peer().role != NodeRole::kProxy) return;
  Send(proxies_[connection.id()] = {&connection}, newest_());
}

void RulesSender::Update(const io::Connection& connection) {
  const auth::RulesPtr& rules = newest_();
  if (rules == all_have_) return;
  const auto found = proxies_.find(connection.id());
  if (found != proxies_.end()) Send(found->second, rules);
}

void RulesSender::UpdateAll() {
  const auth::RulesPtr& rules = newest_();
  if (rules == all_have_) return;
  constexpr std::size_t kBytesAtOnce = 2U << 20;  // the other connections are for the next call
  std::size_t bytes = 0;
  bool all = true;
  for (auto& [id, proxy] : proxies_) {
    const std::size_t unsent = proxy.connection->unsent_bytes();
    if (proxy.sent != rules && unsent < io::kStreamCreditBytes && bytes < kBytesAtOnce) {
      Send(proxy, rules);
      bytes += proxy.connection->unsent_bytes();
    }
    all = all && proxy.sent == rules;
  }
  if (!all) return;
  all_have_ = rules;
  encoded_.clear();
  encoded_for_ = nullptr;
}

void RulesSender::Send(Proxy& proxy, const auth::RulesPtr& rules) {
  if (proxy.sent == rules) return;
  const auth::RulesPtr before = std::exchange(proxy.sent, rules);
  if (before == nullptr && rules->index == Index() && rules->users->empty() &&
      rules->roles->empty()) {
    return;  // the cluster has never used authentication
  }
  proxy.connection->Send(io::FrameType::kAuthRules, Encode(before, rules));
}

const std::string& RulesSender::Encode(const auth::RulesPtr& before, const auth::RulesPtr& rules) {
  constexpr std::size_t kEncodedMax = 8;
  if (std::exchange(encoded_for_, rules) != rules) encoded_.clear();
  for (const Encoded& each : encoded_) {
    if (each.before == before) return each.payload;
  }
  if (encoded_.size() == kEncodedMax) encoded_.erase(encoded_.begin());
  encoded_.push_back({before, auth::EncodeRulesDelta(before.get(), *rules)});
  return encoded_.back().payload;
}

}  // namespace coppice::links
