#include "common/io/transport/handshake_failures.h"

namespace coppice::io {

HandshakeFailures& HandshakeFailures::OfProcess() {
  static auto* const kFailures = new HandshakeFailures;  // Loops may still run during exit.
  return *kFailures;
}

bool HandshakeFailures::Failed(const std::string& address, const std::string& cause) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (causes_.size() >= kAddressesMax && !causes_.contains(address)) causes_.clear();
  std::set<std::string>& known = causes_[address];
  return known.size() < kCausesMax && known.insert(cause).second;
}

void HandshakeFailures::Succeeded(const std::string& address) {
  const std::lock_guard<std::mutex> lock(mutex_);
  causes_.erase(address);
}

bool HandshakeFailures::Refused(Time now, const std::string& host, const std::string& cause) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (refusals_.size() >= kAddressesMax && !refusals_.contains(host)) {
    std::erase_if(refusals_, [now](const auto& each) { return each.second.until <= now; });
    if (refusals_.size() >= kAddressesMax) return false;
  }
  Refusals& known = refusals_[host];
  if (known.until <= now) known = {now + kRefusalMemory, {}};
  return known.causes.size() < kCausesMax && known.causes.insert(cause).second;
}

}  // namespace coppice::io
