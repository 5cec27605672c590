#include "common/node/tracing/round_tracer.h"

#include <utility>
#include <variant>

namespace coppice::node {

using replica::ReadGate;

RoundTracer::Waiter RoundTracer::LocalWaiter(int loop, int slot) {
  return {true, static_cast<std::uint64_t>(loop), static_cast<std::uint64_t>(slot)};
}

void RoundTracer::AddLocal(int loop, int slot, std::vector<trace::Context> contexts) {
  Add({.waiter = LocalWaiter(loop, slot), .contexts = std::move(contexts)});
}

void RoundTracer::AddChild(std::uint64_t child, std::uint64_t child_id,
                           std::string_view encoded_contexts) {
  Wait wait{.waiter = {false, child, child_id}, .began = tracer_.clock().Now()};
  for (const trace::Context& parent : trace::DecodeContexts(encoded_contexts)) {
    wait.contexts.push_back(tracer_.NewChild(parent));
    wait.parents.push_back(parent.span);
  }
  Add(std::move(wait));
}

void RoundTracer::Add(Wait wait) {
  if (wait.contexts.empty()) return;
  const std::lock_guard lock(mutex_);
  if (waits_.size() >= kWaitsMax) return tracer_.CountDropped(wait.contexts.size());
  waits_.push_back(std::move(wait));
}

// The spans of local waits belong to their reads, which end them.
template <typename Predicate>
void RoundTracer::End(Predicate which, trace::Span outcome) {
  outcome.name = "read_index";
  for (const Wait& wait : waits_) {
    if (wait.waiter.local || !which(wait)) continue;
    outcome.began = wait.began;
    outcome.ended = tracer_.clock().Now();
    for (std::size_t i = 0; i < wait.contexts.size(); ++i) {
      outcome.context = wait.contexts[i];
      outcome.parent = wait.parents[i];
      tracer_.Record(outcome);
    }
  }
  std::erase_if(waits_, which);
}

void RoundTracer::Observe(std::span<const ReadGate::Input> inputs, ReadGate::Output& out,
                          bool leads) {
  const std::lock_guard lock(mutex_);
  if (waits_.empty()) return;
  for (const ReadGate::Input& input : inputs) ObserveInput(input, leads);
  const auto of = [](Waiter waiter) {
    return [waiter](const Wait& wait) { return wait.waiter == waiter; };
  };
  for (const auto& serve : out.serve) End(of(LocalWaiter(serve.loop, serve.slot)), {});
  for (const auto& answer : out.answer) {
    End(of({false, answer.child, answer.child_id}), {.leader = leads, .index = answer.index});
  }
  for (const auto& refuse : out.refuse) {
    End(of({false, refuse.child, refuse.child_id}),
        {.code = StatusCode::kUnavailable, .leader = leads});
  }
  // A step starts at most one round.
  if (!out.send.empty() && !out.send.back().repeated) Attach(out.send.back());
}

void RoundTracer::ObserveInput(const ReadGate::Input& input, bool leads) {
  const auto arrived = [this](Waiter waiter) {
    for (Wait& wait : waits_) wait.at_gate = wait.at_gate || wait.waiter == waiter;
  };
  if (const auto* local = std::get_if<ReadGate::LocalWaiting>(&input)) {
    arrived(LocalWaiter(local->loop, local->slot));
  } else if (const auto* child = std::get_if<ReadGate::ChildRound>(&input)) {
    arrived({false, child->child, child->child_id});
  } else if (const auto* gone = std::get_if<ReadGate::ChildGone>(&input)) {
    End([gone](
            const Wait& wait) { return !wait.waiter.local && wait.waiter.source == gone->child; },
        {.code = StatusCode::kCancelled, .leader = leads});
  } else if (const auto* answer = std::get_if<ReadGate::UpstreamAnswer>(&input)) {
    // These now wait for apply, and join no other round.
    End([answer](const Wait& wait) { return wait.waiter.local && wait.round == answer->id; }, {});
  } else if (const auto* refused = std::get_if<ReadGate::UpstreamRefused>(&input)) {
    for (Wait& wait : waits_) {
      if (wait.round == refused->id) wait.round = 0;
    }
  } else if (std::holds_alternative<ReadGate::UpstreamUp>(input)) {
    for (Wait& wait : waits_) wait.round = 0;
  }
}

void RoundTracer::Attach(ReadGate::SendRound& round) {
  std::vector<trace::Context> contexts;
  for (Wait& wait : waits_) {
    if (!wait.at_gate || wait.round != 0) continue;
    wait.round = round.id;
    contexts.insert(contexts.end(), wait.contexts.begin(), wait.contexts.end());
  }
  if (contexts.size() > trace::kRoundContextsMax) {
    tracer_.CountDropped(contexts.size() - trace::kRoundContextsMax);
    contexts.resize(trace::kRoundContextsMax);
  }
  attached_ = trace::EncodeContexts(contexts);
  round.traces = attached_;
}

}  // namespace coppice::node
