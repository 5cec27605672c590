#include "common/node/core/tail_server.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/node/tracing/node_tracing.h"
#include "common/replica/replica_wire.h"

namespace coppice::node {

using replica::ReadGate;
using replica::TailSource;

namespace {

// Read from the log for learners in a turn: about a millisecond, if the kernel has it in memory.
constexpr std::size_t kReadPerTurn = 1U << 20;

std::size_t CountsAsLearner(const io::Connection& connection) {
  return connection.peer().role == NodeRole::kLearner ? 1 : 0;
}

ReadGate::Witness WitnessOf(const io::Hello& from, const replica::ReadRound& request) {
  if (from.role != NodeRole::kVoter || request.term == Term()) return {};
  return {NodeId(from.node_id), request.term};
}

}  // namespace

TailServer::Arrived TailServer::BeginTurn() {
  may_read_ = kReadPerTurn;
  return std::exchange(arrived_, {});
}

void TailServer::Arrive(TailSource::Input input) {
  inputs_.push_back(std::move(input));
  turns_.Now();
}

void TailServer::OnOpen(io::Connection& connection) {
  connections_.emplace(connection.id(), &connection);
  learners_ += CountsAsLearner(connection);
  Arrive(TailSource::Connected{connection.id()});
}

void TailServer::OnClosed(io::Connection& connection, const Status& /*reason*/) {
  connections_.erase(connection.id());
  learners_ -= CountsAsLearner(connection);
  arrived_.rounds.emplace_back(ReadGate::ChildGone{connection.id()});
  arrived_.read_leases.push_back({connection.id(), replica::ReadLeaseLinkLost{}});
  Arrive(TailSource::Gone{connection.id()});
}

void TailServer::OnFrame(io::Connection& connection, const io::Frame& frame) {
  if (Handle(connection, frame)) return;
  COPPICE_LOG(kError, "node {:x} sent a malformed tail frame of type {}: closing its connection",
              connection.peer().node_id, static_cast<int>(frame.type));
  connection.Close(MakeStatus(StatusCode::kDataLoss, "malformed tail frame"));
}

bool TailServer::Handle(io::Connection& connection, const io::Frame& frame) {
  const std::uint64_t id = connection.id();
  switch (frame.type) {
    case io::FrameType::kTailSubscribe: {
      TailSource::Subscribe subscribe{id, {}};
      if (!replica::DecodeTailSubscribe(frame.payload, subscribe.request)) return false;
      Arrive(std::move(subscribe));
      return true;
    }
    case io::FrameType::kCredit: {
      std::uint32_t bytes = 0;
      if (!replica::DecodeTailCredit(frame.payload, bytes)) return false;
      Arrive(TailSource::Credit{id, bytes});
      return true;
    }
    case io::FrameType::kReadRound: {
      replica::ReadRound request;
      if (!replica::DecodeReadRound(frame.payload, request)) return false;
      if (tracing_ != nullptr && !request.traces.empty()) {
        tracing_->rounds.AddChild(id, request.id, request.traces);
      }
      arrived_.applied = std::max(arrived_.applied, request.applied);
      arrived_.rounds.emplace_back(ReadGate::ChildRound{
          id, request.id, request.relaxed, WitnessOf(connection.peer(), request), request.paused});
      turns_.Now();
      return true;
    }
    case io::FrameType::kRegistryRenew: {
      replica::RenewBundle bundle;
      if (!replica::DecodeRenewBundle(frame.payload, bundle)) return false;
      const io::Hello& from = connection.peer();
      bundle.SetSenderVersion(NodeId(from.node_id), from.version, from.unverified);
      arrived_.renewals.push_back(std::move(bundle));
      turns_.Now();
      return true;
    }
    case io::FrameType::kReadLeaseRequest:
    case io::FrameType::kReadLeaseRelease: {
      replica::FromChild from{id, {}, NodeId(connection.peer().node_id)};
      if (!replica::DecodeReadLease(frame.type, frame.payload, from.message)) return false;
      arrived_.read_leases.push_back(std::move(from));
      turns_.Now();
      return true;
    }
    default:
      return true;  // a newer peer's: not for us
  }
}

void TailServer::Step(Time now, const Log& log) {
  for (const TailSource::Input& input : inputs_) source_.Step(now, input, out_);
  inputs_.clear();
  if (now >= source_.NextDeadline()) source_.Step(now, TailSource::Timer{}, out_);
  Perform(now, log);
}

void TailServer::Perform(Time now, const Log& log) {
  // What the log has is an input again, with an output of its own.
  for (;;) {
    TailSource::Output out = std::exchange(out_, {});
    SendAll(out);
    to_read_.insert(to_read_.end(), out.read_wal.begin(), out.read_wal.end());
    if (to_read_.empty()) return;
    if (may_read_ == 0) return turns_.At(now);  // the next turn goes on
    const TailSource::ReadWal wanted = to_read_.front();
    to_read_.pop_front();
    may_read_ -= std::min(may_read_, ReadLog(now, wanted, log));
  }
}

void TailServer::SendAll(TailSource::Output& out) {
  for (const auto& e : out.state) {
    Send(e.conn, io::FrameType::kTailState, EncodeTailState(e.message));
  }
  for (auto& e : out.entries) {
    const auto it = connections_.find(e.conn);
    if (it == connections_.end()) continue;
    io::Frame frame;
    frame.type = io::FrameType::kTailEntries;
    const std::size_t size = TailEntriesSize(e.message);
    it->second->SendEncoded(frame, size, [message = std::move(e.message)](std::string& bytes) {
      AppendTailEntries(message, bytes);
    });
  }
  for (const auto& e : out.behind) {
    Send(e.conn, io::FrameType::kTailBehind, EncodeTailBehind(e.message));
  }
  for (const auto& e : out.refused) {
    Send(e.conn, io::FrameType::kTailRefused, EncodeTailRefused(e.message));
  }
}

// Returns how many bytes it has read, or as much work.
std::size_t TailServer::ReadLog(Time now, const TailSource::ReadWal& wanted, const Log& log) {
  constexpr std::size_t kReadWork = 16U << 10;
  auto entries = log.Read(wanted.from, wanted.to, wanted.bytes_max);
  std::size_t bytes = kReadWork;
  if (entries.ok()) {
    for (const EntryPtr& entry : *entries) bytes += entry->record().size();
    const TailSource::WalRead read{wanted.conn, *std::move(entries), log.first_index()};
    source_.Step(now, read, out_);
    return bytes;
  }
  COPPICE_LOG(kError, "cannot read the log for a learner: {}", MessageOf(entries.status()));
  // Another voter may be able to read what this one cannot.
  const auto it = connections_.find(wanted.conn);
  if (it != connections_.end()) it->second->Close(entries.status());
  return bytes;
}

void TailServer::Answer(Time now, const Log& log, const ReadGate::Output& rounds, Index applied) {
  for (const ReadGate::AnswerChild& answer : rounds.answer) {
    source_.Step(now, TailSource::BeforeAnswer{answer.child}, out_);
    Perform(now, log);
    // Such a subscriber would serve at once, from entries that nobody has compared with the
    // leader's. A higher index makes it wait for ours, and a lower one shows it the divergence.
    const bool ok = source_.AheadAt(answer.child) != answer.index;
    Answer(answer.child, {answer.child_id, ok, answer.index, log.standing().commit_stalled,
                          answer.index - std::min(applied, answer.index)});
  }
  for (const ReadGate::RefuseChild& refuse : rounds.refuse) {
    Answer(refuse.child, {refuse.child_id, false, Index()});
  }
}

void TailServer::Answer(std::uint64_t child, const replica::ReadRoundReply& reply) {
  Send(child, io::FrameType::kReadRoundReply, replica::EncodeReadRoundReply(reply));
}

void TailServer::SendReadLease(const replica::ToChild& to) {
  replica::ToHolder message = to.message;
  // As with a ReadIndex answer, a lease's index means nothing in another history.
  if (auto* const grant = std::get_if<replica::ReadLeaseGrant>(&message);
      grant != nullptr && source_.AheadAt(to.child)) {
    grant->items.clear();
  }
  const replica::ReadLeaseFrame frame = replica::EncodeReadLease(message);
  Send(to.child, frame.type, frame.payload);
}

void TailServer::Send(std::uint64_t conn, io::FrameType type, std::string_view payload) {
  const auto it = connections_.find(conn);
  if (it != connections_.end()) it->second->Send(type, payload);
}

}  // namespace coppice::node
