#include "learner/heartbeat_link.h"

#include "common/replica/replica_wire.h"

namespace coppice::learner {

HeartbeatLink::HeartbeatLink(io::Turns& turns, io::Transport& transport,
                             std::vector<api::Url> addresses, Rng rng)
    : turns_(turns), transport_(transport), addresses_(std::move(addresses)), rng_(rng) {
  DialNext();
}

void HeartbeatLink::DialNext() {
  const Micros pause = dials_ == 0 ? 0 : links::Link::kStartupPauseMax;
  const api::Url& url = addresses_[dials_ % addresses_.size()];
  const links::Link::Options options{
      .host = url.host, .port = url.port, .redial = false, .first_pause = pause};
  ++dials_;
  ready_ = false;
  links::Link::Observer& observer = *this;
  link_ =
      std::make_unique<links::Link>(turns_.loop(), transport_, options, observer, Rng(rng_.Next()));
  link_->Start();
}

void HeartbeatLink::OnFrame(links::Link& /*link*/, const io::Frame& frame) {
  if (frame.type != io::FrameType::kNodeState) return;
  replica::NodeState status;
  if (!replica::DecodeNodeState(frame.payload, status) || !status.ready || status.draining) {
    return DialNext();
  }
  if (!std::exchange(ready_, true)) turns_.Now();
}

}  // namespace coppice::learner
