#include "voter/raft/read_rounds.h"

#include "common/base/mutant.h"

namespace coppice::raft {

void ReadRounds::Begin(std::uint64_t id, Index commit, NodeId witness) {
  if (!COPPICE_MUTANT(kRoundBeforeReceipt)) ++round_;
  waiting_.push_back({id, round_, commit, witness});
}

void ReadRounds::Release(Index commit) {
  ++round_;
  for (const std::uint64_t id : held_) waiting_.push_back({id, round_, commit});
  held_.clear();
}

void ReadRounds::Confirm(absl::FunctionRef<std::uint64_t(NodeId witness)> echoed,
                         std::vector<ReadReady>& ready) {
  const std::uint64_t round = echoed(NodeId());
  std::erase_if(waiting_, [&](const Waiting& read) {
    const bool confirmed =
        read.round <= round || (read.witness != NodeId() && read.round <= echoed(read.witness));
    if (confirmed) ready.push_back({read.id, read.index});
    return confirmed;
  });
}

void ReadRounds::RefuseAll(std::vector<ReadRefused>& refused) {
  for (const Waiting& read : waiting_) refused.push_back({read.id});
  for (const std::uint64_t id : held_) refused.push_back({id});
  waiting_.clear();
  held_.clear();
}

}  // namespace coppice::raft
