#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "voter/raft/core.h"

namespace coppice::raft {

// Node 1 of `voters`, whose peers the test plays.
class CoreTest : public testing::Test {
 protected:
  void Start(std::uint64_t voters, Config config = {}) {
    BootState boot;
    for (std::uint64_t id = 1; id <= voters; ++id) boot.configuration.voters.emplace_back(id);
    config.id = NodeId(1);
    core_ = std::make_unique<Core>(config, boot, Rng(1), now_);
  }

  void Step(Input input) { core_->Step(now_, std::move(input), out_); }
  Output Take() { return std::exchange(out_, {}); }
  void From(std::uint64_t peer, Message message) {
    Step(Received{NodeId(peer), std::move(message)});
  }

  void Accept(std::uint64_t peer, std::uint64_t match, std::uint64_t round = 0) {
    AppendReply reply;
    reply.term = core_->status().term;
    reply.ok = true;
    reply.match = Index(match);
    reply.round = round;
    From(peer, reply);
  }

  // Elects node 1, with its no-op committed and applied everywhere.
  void Lead(std::uint64_t voters, const Config& config = {}) {
    Start(voters, config);
    now_ = core_->NextDeadline();
    Step(Timer{});
    for (std::uint64_t id = 2; id <= voters; ++id) From(id, PreVoteReply{Term(1), true});
    for (std::uint64_t id = 2; id <= voters; ++id) From(id, VoteReply{Term(1), true});
    ASSERT_EQ(core_->status().role, Role::kLeader);
    Step(Appended{Term(1), Index(1)});
    for (std::uint64_t id = 2; id <= voters; ++id) Accept(id, 1);
    Step(Applied{Index(1)});
    Take();
  }

  void Propose(int count, std::size_t size = 10) {
    raft::Propose propose;
    for (int i = 0; i < count; ++i) {
      const std::string value(size, 'v');
      propose.proposals.push_back({1, RecordKind::kCommand, value, Entry::PayloadCrc(value)});
    }
    Step(std::move(propose));
  }

  static std::vector<Append> Appends(const Output& out, std::uint64_t to) {
    std::vector<Append> appends;
    for (const Outbound& sent : out.send_now) {
      const auto* append = std::get_if<Append>(&sent.message);
      if (append != nullptr && sent.to == NodeId(to)) appends.push_back(*append);
    }
    return appends;
  }

  Append FromLeader(std::uint64_t prev, std::uint64_t prev_term, std::uint64_t term,
                    std::vector<std::uint64_t> entry_terms) {
    Append append;
    append.term = Term(term);
    append.prev_index = Index(prev);
    append.prev_term = Term(prev_term);
    for (const std::uint64_t t : entry_terms) {
      append.entries.push_back(Entry::Make(Term(t), Index(++prev), RecordKind::kCommand, "x"));
    }
    return append;
  }

  // A follower with two durable entries of term 1; of term 2 comes another second one, committed.
  void StartAndOverwriteTheSecondEntry() {
    Start(3);
    From(2, FromLeader(0, 0, 1, {1, 1}));
    Step(Appended{Term(1), Index(2)});
    Take();
    Append overwrite = FromLeader(1, 1, 2, {2});
    overwrite.commit = Index(2);
    From(3, overwrite);
  }

  Time now_ = kSecond;
  std::unique_ptr<Core> core_;
  Output out_;
};

}  // namespace coppice::raft
