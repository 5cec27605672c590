#pragma once

#include <string>
#include <utility>

#include "common/mvcc_types/ops.h"
#include "voter/attach/effects.h"

namespace coppice::attach {

// Proposer puts one command at a time into the log, and repeats it until Raft takes it. So while it
// is idle, the replica shows all that this leader has proposed. Pure.
class Proposer {
 public:
  explicit Proposer(Context& context) : context_(context) {}

  bool idle() const { return payload_.empty(); }
  // Requires idle().
  void Propose(const mvcc::Command& command) {
    payload_ = mvcc::EncodeCommand(command, {mvcc::Actor::Kind::kCluster});
    context_.out.proposal = payload_;
  }
  void Propose(mvcc::Attachment state) { Propose(mvcc::AttachOp{.state = std::move(state)}); }

  void Step(const std::optional<Index>& proposed) {
    constexpr Micros kRetry = 20 * kMillisecond;
    if (proposed) index_ = *proposed;
    if (proposed == Index()) retry_at_ = context_.now + kRetry;
    if (context_.now >= retry_at_) {
      retry_at_ = kNever;
      context_.out.proposal = payload_;
    }
    if (index_ == Index() || context_.replica.applied < index_) return;
    payload_ = std::string();
    index_ = Index();
  }
  Time NextDeadline() const { return retry_at_; }

 private:
  Context& context_;
  std::string payload_;
  Index index_;  // of its entry; 0: none yet
  Time retry_at_ = kNever;
};

}  // namespace coppice::attach
