#include "common/io/transport/handshake_failures.h"

#include "common/io/stream.h"

namespace coppice::io {

std::string ExplainEnd(const Stream& stream, bool dialing) {
  std::string reason = stream.end_reason();
  if (!dialing || stream.filter() == nullptr) return reason;
  if (reason == "does not speak TLS") {
    reason += ", and this node does: check the port, and whether it needs http://";
  } else if (reason.ends_with("during the handshake")) {
    reason += ": this node speaks TLS, and the peer may not";
  }
  return reason;
}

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
