#include "voter/leader_link.h"

#include "common/replica/replica_wire.h"

namespace coppice::voter {

using replica::ReadGate;

void LeaderLink::SetLeader(const PeerAddress* leader) {
  link_.reset();
  if (leader == nullptr) return;
  const links::Link::Options address = leader->LinkFor(io::ConnectionClass::kTail);
  link_ =
      std::make_unique<links::Link>(turns_.loop(), transport_, address, *this, Rng(rng_.Next()));
  link_->Start();
}

void LeaderLink::Arrived(const ReadGate::Input& input) {
  arrived_.push_back(input);
  turns_.Now();
}

void LeaderLink::OnUp(links::Link& /*link*/, io::Connection& /*connection*/) {
  read_leases_.emplace_back(replica::ReadLeaseLinkLost{});  // what was sent before was dropped
  Arrived(ReadGate::UpstreamUp{});
}

void LeaderLink::OnDown(links::Link& /*link*/, const Status& /*reason*/) {
  Arrived(ReadGate::UpstreamDown{});
}

void LeaderLink::OnFrame(links::Link& link, const io::Frame& frame) {
  if (frame.type == io::FrameType::kReadLeaseGrant ||
      frame.type == io::FrameType::kReadLeaseRecall) {
    replica::ToHolder message;
    if (!replica::DecodeReadLease(frame.type, frame.payload, message)) {
      return link.Close(MakeStatus(StatusCode::kDataLoss, "malformed read lease frame"));
    }
    read_leases_.push_back(std::move(message));
    return turns_.Now();
  }
  if (frame.type != io::FrameType::kReadRoundReply) return;
  replica::ReadRoundReply reply;
  if (!replica::DecodeReadRoundReply(frame.payload, reply)) {
    return link.Close(MakeStatus(StatusCode::kDataLoss, "malformed answer to a read round"));
  }
  commit_stalled_ = reply.commit_stalled;
  if (!reply.ok) return Arrived(ReadGate::UpstreamRefused{reply.id});
  answer_ = reply;
  Arrived(ReadGate::UpstreamAnswer{reply.id, reply.index});
}

void LeaderLink::Send(io::FrameType type, std::string_view payload) {
  if (up()) link_->Send(type, payload);  // else the gate asks again
}

void LeaderLink::SendRound(const ReadGate::SendRound& round, Term term, Index applied) {
  replica::ReadRound request{round.id, round.relaxed, term, std::string(round.traces)};
  request.paused = round.paused;
  // In every round it would cost each read an allocation.
  if (const Time now = turns_.loop().now(); now >= report_at_) {
    request.applied = applied;
    report_at_ = now + 100 * kMillisecond;
  }
  Send(io::FrameType::kReadRound, replica::EncodeReadRound(request));
}

void LeaderLink::SendReadLease(const replica::ToGrantor& message) {
  const replica::ReadLeaseFrame frame = replica::EncodeReadLease(message);
  Send(frame.type, frame.payload);
}

void LeaderLink::SendRenewals(const replica::RenewBundle& bundle) {
  if (!up()) return;
  Send(io::FrameType::kRegistryRenew, replica::EncodeRenewBundle(bundle));
}

}  // namespace coppice::voter
