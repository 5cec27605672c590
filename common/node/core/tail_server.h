#pragma once

#include <cstdint>
#include <deque>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/io/transport/transport.h"
#include "common/io/turns.h"
#include "common/node/core/log.h"
#include "common/replica/read/read_gate.h"
#include "common/replica/read_lease/messages.h"
#include "common/replica/registry/registration.h"
#include "common/replica/tail/tail_source.h"

namespace coppice::node {

// TailServer serves the log to those that follow this node: learners, and voters that ask for read
// rounds. It has the connections; replica::TailSource decides what goes over them.
// It also carries the children's read lease frames, which ReadLeases handles.
// Thread: the core loop's.
class TailServer final : public io::ConnectionHandler {
 public:
  // What those below want from this node's other parts.
  struct Arrived {
    std::vector<replica::ReadGate::Input> rounds;
    std::vector<replica::RenewBundle> renewals;
    std::vector<replica::FromChild> read_leases;
    Index applied;  // the highest that a voter has reported; 0: none has
  };

  // `turns` are those of whoever steps it.
  TailServer(io::Turns& turns, const replica::TailSourceConfig& config, NodeTracing* tracing)
      : turns_(turns), tracing_(tracing), source_(config) {}

  // What has come since the turn before.
  Arrived BeginTurn();
  // Something that subscribers are to know, with the next Step.
  void Add(replica::TailSource::Input input) { inputs_.push_back(std::move(input)); }
  // Sends what is due. `log` is this node's: what is not in memory any more may be on its disk.
  void Step(Time now, const Log& log);
  Time NextDeadline() const { return source_.NextDeadline(); }
  // Answers read rounds of those below. The entries that a round needs go out before the answer.
  // `applied` is StatusPublisher::applied_anywhere.
  void Answer(Time now, const Log& log, const replica::ReadGate::Output& rounds, Index applied);
  void SendReadLease(const replica::ToChild& to);
  void Trim(std::size_t bytes_max) { source_.TrimWindow(bytes_max); }

  const replica::TailSource& source() const { return source_; }
  std::size_t learners() const { return learners_; }  // connected here

  void OnOpen(io::Connection& connection) override;
  void OnFrame(io::Connection& connection, const io::Frame& frame) override;
  void OnClosed(io::Connection& connection, const Status& reason) override;

 private:
  bool Handle(io::Connection& connection, const io::Frame& frame);
  void Arrive(replica::TailSource::Input input);
  void Perform(Time now, const Log& log);
  void SendAll(replica::TailSource::Output& out);
  std::size_t ReadLog(Time now, const replica::TailSource::ReadWal& wanted, const Log& log);
  void Answer(std::uint64_t child, const replica::ReadRoundReply& reply);
  void Send(std::uint64_t conn, io::FrameType type, std::string_view payload);

  io::Turns& turns_;
  NodeTracing* const tracing_;  // null while tracing is off
  replica::TailSource source_;
  std::vector<replica::TailSource::Input> inputs_;
  Arrived arrived_;
  replica::TailSource::Output out_;                   // empty between steps
  std::deque<replica::TailSource::ReadWal> to_read_;  // what subscribers want of the log
  std::size_t may_read_ = 0;                          // bytes of it in this turn
  std::unordered_map<std::uint64_t, io::Connection*> connections_;
  std::size_t learners_ = 0;
};

}  // namespace coppice::node
