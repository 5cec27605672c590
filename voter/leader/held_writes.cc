#include "voter/leader/held_writes.h"

#include <algorithm>
#include <string>

namespace coppice::node {

// Step has the arguments and the result of one call of Filter.
struct HeldWrites::Step {
  Time now;
  Gate gate;
  const Classify& classify;
  Log::Input& input;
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
                                      Log::Input& input) {
  std::vector<Log::Input::Writes> arrived = std::exchange(input.writes, {});
  std::vector<std::string> commands = std::exchange(input.commands, {});
  Step step{now, gate, classify, input};
  unfinished_ = HasOpened(gate);
  tried_ = gate;
  if (unfinished_) Release(step);
  for (Log::Input::Writes& writes : arrived) {
    for (WriteIntent& intent : writes.intents) Admit({writes.loop, std::move(intent)}, step);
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
    Give(std::move(write), Log::Input::Refusal::kNone, step.input);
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
  if (MayPass(write, step)) return Give(std::move(write), Log::Input::Refusal::kNone, step.input);
  write.since = step.now;
  write.number = ++last_number_;
  if (write.loop != kOwnCommand) notices_[write.loop].push_back(write.intent.token);
  Hold(std::move(write));
  while (std::optional<Write> evicted = writes_.Evict(kBytesMax)) {
    Give(Forget(*std::move(evicted)), Log::Input::Refusal::kBusy, step.input);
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

void HeldWrites::Give(Write write, Log::Input::Refusal refusal, Log::Input& input) {
  if (write.loop == kOwnCommand) {
    if (refusal == Log::Input::Refusal::kNone) {
      input.commands.push_back(std::move(write.intent.payload));
    }
    return;
  }
  if (input.writes.empty() || input.writes.back().loop != write.loop ||
      input.writes.back().refusal != refusal) {
    input.writes.push_back({write.loop, {}, refusal});
  }
  input.writes.back().intents.push_back(std::move(write.intent));
}

void HeldWrites::Progress(Index last, Index applied) {
  if (std::exchange(releasing_, false)) released_through_ = last;
  // Another leader may have shortened the log.
  if (applied >= std::min(released_through_, last)) released_bytes_ = 0;
}

void HeldWrites::Refuse(Log::Input& input) {
  for (Log::Input::Writes& writes : input.writes) writes.refusal = Log::Input::Refusal::kNotLeader;
  input.commands.clear();
  while (!writes_.empty()) Give(Forget(writes_.Pop()), Log::Input::Refusal::kNotLeader, input);
}

void HeldWrites::Withdraw(int loop, std::span<const std::uint64_t> tokens) {
  for (const std::uint64_t token : tokens) {
    const auto found = numbers_.find({loop, token});
    if (found != numbers_.end()) Forget(writes_.Take(found->second));
  }
}

void HeldWrites::TakeNotices(int loop, std::vector<WriteOutcome>& out) {
  const auto found = notices_.find(loop);
  if (found == notices_.end()) return;
  for (const std::uint64_t token : found->second) {
    WriteOutcome& notice = out.emplace_back();
    notice.token = token;
    notice.kind = WriteOutcome::Kind::kHeld;
  }
  notices_.erase(found);
}

}  // namespace coppice::node
