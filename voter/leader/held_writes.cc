#include "voter/leader/held_writes.h"

#include <algorithm>
#include <string>

namespace coppice::voter {

// Step has the arguments and the result of one call of Filter.
struct HeldWrites::Step {
  Time now;
  Gate gate;
  const Classify& classify;
  ProposalBatch& batch;
  replica::Footprint proposed{};
};

std::size_t HeldWrites::Write::Weight() const {
  return std::clamp(intent.payload.size(), kBytesMax / kWritesMax, kBytesMax);
}

bool HeldWrites::HasOpened(Gate gate) const {
  return !writes_.empty() && (unfinished_ || gate.generation != tried_.generation ||
                              (gate.writable & ~tried_.writable & awaited_) != 0);
}

bool HeldWrites::IsDue(Gate gate) const {
  return HasOpened(gate) && released_bytes_ < kReleasedBytes;
}

replica::Footprint HeldWrites::Filter(Time now, Gate gate, const Classify& classify,
                                      ProposalBatch& batch) {
  std::vector<node::Log::Input::Writes> arrived = std::exchange(batch.writes, {});
  std::vector<std::string> commands = std::exchange(batch.commands, {});
  Step step{now, gate, classify, batch};
  unfinished_ = HasOpened(gate);
  tried_ = gate;
  if (unfinished_) Release(step);
  for (node::Log::Input::Writes& writes : arrived) {
    for (node::WriteIntent& intent : writes.intents) Admit({writes.loop, std::move(intent)}, step);
  }
  for (std::string& command : commands) {
    Admit({kOwnCommand, {.payload = std::move(command), .user = UINT64_MAX}}, step);
  }
  return step.proposed;
}

void HeldWrites::Release(Step& step) {
  for (auto next = writes_.entries().begin(); next != writes_.entries().end();) {
    if (TurnIsOver() || released_bytes_ >= kReleasedBytes) return;
    const Write& held = (next++)->second.item;
    const bool blocked = (held.touches & ~step.gate.writable) != 0;
    if (blocked && held.generation == step.gate.generation) continue;
    Write write = Forget(writes_.Take(held.number));
    ++turn_.writes;
    if (step.now >= write.intent.deadline) continue;
    turn_.bytes += write.intent.payload.size();
    if (!MayPass(write, step)) {
      Hold(std::move(write));
      continue;
    }
    if (waits_ != nullptr) waits_->Record(step.now - write.since);
    released_bytes_ += write.intent.payload.size();
    releasing_ = true;
    Give(std::move(write), node::Log::Input::Refusal::kNone, step.batch);
  }
  unfinished_ = false;
}

// Classifies the write. If it may pass, its footprint counts as proposed.
bool HeldWrites::MayPass(Write& write, Step& step) {
  const replica::Footprint footprint = step.classify(write.intent.payload);
  write.touches = footprint.touches;
  write.generation = step.gate.generation;
  if ((write.touches & ~step.gate.writable) != 0) return false;
  step.proposed.Add(footprint);
  return true;
}

void HeldWrites::Admit(Write write, Step& step) {
  if (MayPass(write, step))
    return Give(std::move(write), node::Log::Input::Refusal::kNone, step.batch);
  write.since = step.now;
  write.number = ++last_number_;
  if (write.loop != kOwnCommand) notices_[write.loop].push_back(write.intent.token);
  Hold(std::move(write));
  while (std::optional<Write> evicted = writes_.Evict(kBytesMax)) {
    Give(Forget(*std::move(evicted)), node::Log::Input::Refusal::kBusy, step.batch);
  }
}

void HeldWrites::Hold(Write write) {
  const std::uint64_t number = write.number;
  const io::Flow flow{write.intent.user, write.touches, write.intent.client};
  const std::size_t weight = write.Weight();
  replica::ForEachSlot(write.touches, [this](std::size_t slot) { ++waiting_[slot]; });
  awaited_ |= write.touches;
  if (write.loop != kOwnCommand) numbers_[{write.loop, write.intent.token}] = number;
  writes_.Push(number, {std::move(write), flow, weight});
}

HeldWrites::Write HeldWrites::Forget(Write write) {
  numbers_.erase({write.loop, write.intent.token});
  replica::ForEachSlot(write.touches, [this](std::size_t slot) {
    if (--waiting_[slot] == 0) awaited_ &= ~replica::SlotBit(slot);
  });
  return write;
}

void HeldWrites::Give(Write write, node::Log::Input::Refusal refusal, ProposalBatch& batch) {
  if (write.loop == kOwnCommand) {
    if (refusal == node::Log::Input::Refusal::kNone) {
      batch.commands.push_back(std::move(write.intent.payload));
    }
    return;
  }
  if (batch.writes.empty() || batch.writes.back().loop != write.loop ||
      batch.writes.back().refusal != refusal) {
    batch.writes.push_back({write.loop, {}, refusal});
  }
  batch.writes.back().intents.push_back(std::move(write.intent));
}

void HeldWrites::Progress(Index last, Index applied) {
  if (std::exchange(releasing_, false)) released_through_ = last;
  if (applied >= released_through_) released_bytes_ = 0;
}

void HeldWrites::Refuse(ProposalBatch& batch) {
  while (!writes_.empty())
    Give(Forget(writes_.Pop()), node::Log::Input::Refusal::kNotLeader, batch);
}

void HeldWrites::Withdraw(int loop, std::span<const std::uint64_t> tokens) {
  for (const std::uint64_t token : tokens) {
    const auto found = numbers_.find({loop, token});
    if (found != numbers_.end()) Forget(writes_.Take(found->second));
  }
}

void HeldWrites::TakeNotices(int loop, std::vector<node::WriteOutcome>& out) {
  const auto found = notices_.find(loop);
  if (found == notices_.end()) return;
  for (const std::uint64_t token : found->second) {
    node::WriteOutcome& notice = out.emplace_back();
    notice.token = token;
    notice.kind = node::WriteOutcome::Kind::kHeld;
  }
  notices_.erase(found);
}

}  // namespace coppice::voter
