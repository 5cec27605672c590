#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/api/node.h"
#include "common/api/wire/encode.h"
#include "common/base/due_queue.h"
#include "common/base/prefetch.h"
#include "common/base/time.h"
#include "common/mvcc_types/ops.h"

namespace coppice::node {

// PendingRequests holds an io loop's requests until their outcome is known or their deadline has
// come. Each has a token of {slot, generation}, so that the late outcome of one that timed out
// finds nothing. `Held` has a `replier`, which is null where nothing is held, and a `request`.
// Thread: its io loop's.
template <typename Held>
class PendingRequests {
 public:
  using Pending = Held;

  std::uint64_t Add(Held pending) {
    std::uint32_t slot = 0;
    if (free_.empty()) {
      slot = static_cast<std::uint32_t>(slots_.size());
      slots_.emplace_back();
    } else {
      slot = free_.back();
      free_.pop_back();
      if (!free_.empty()) Prefetch(free_.back());
    }
    due_.Add(slot, pending.request.deadline);
    slots_[slot].pending = std::move(pending);
    return static_cast<std::uint64_t>(slots_[slot].generation) << 32 | slot;
  }

  // Prepares for a Find or Take of the token.
  void Prefetch(std::uint64_t token) const {
    const auto slot = static_cast<std::uint32_t>(token);
    if (slot < slots_.size()) PrefetchLines(&slots_[slot], sizeof(Slot));
  }
  // Returns null if the token's request is over.
  const Held* Find(std::uint64_t token) const {
    const auto slot = static_cast<std::uint32_t>(token);
    if (slot >= slots_.size() || slots_[slot].generation != token >> 32) return nullptr;
    return &slots_[slot].pending;
  }
  // Takes it out; its replier is null if the token's request is over.
  Held Take(std::uint64_t token) {
    if (Find(token) == nullptr) return {};
    const auto slot = static_cast<std::uint32_t>(token);
    due_.Remove(slot);
    return Release(slot);
  }

  Time NextDeadline() const { return due_.next(); }
  // Takes out the first that is past its deadline; its replier is null if there is none. With
  // kNever: the first of all.
  Held TakeExpired(Time now) {
    const auto slot = due_.TakeDue(now);
    return slot ? Release(*slot) : Held();
  }
  std::size_t size() const { return due_.size(); }
  std::uint64_t moves() const { return due_.moves(); }  // the work done for their order

 private:
  struct Slot {
    Held pending;
    std::uint32_t generation = 1;
  };

  Held Release(std::uint32_t slot) {
    Held pending = std::move(slots_[slot].pending);
    slots_[slot].pending = {};
    ++slots_[slot].generation;
    free_.push_back(slot);
    return pending;
  }

  std::vector<Slot> slots_;
  std::vector<std::uint32_t> free_;
  DueQueue due_;
};

// Appends the response to a write, which its result is made of.
using EncodeResult = void (*)(const api::ResponseHeader& header, const mvcc::CommandResult& result,
                              std::string& out);

inline void EncodeNoResult(const api::ResponseHeader& header, const mvcc::CommandResult& /*result*/,
                           std::string& out) {
  api::EncodeHeaderOnly(header, out);
}

struct PendingWrite {
  std::unique_ptr<api::Replier> replier;  // holds what the request's views point to
  api::Request request;                   // in case it goes elsewhere
  EncodeResult encode = nullptr;
};

// An io loop's proposals whose outcome is not known yet.
using PendingWrites = PendingRequests<PendingWrite>;

// ParkedRequests holds requests that nobody takes at the moment. A sweep gives out each that is
// there when it begins, once, in as many turns as the caller likes; what is parked anew meanwhile
// is the next sweep's. Thread: its io loop's.
template <typename Held>
class ParkedRequests {
 public:
  void Add(Held parked) { parked_.Add(std::move(parked)); }
  // Does nothing while a sweep is under way.
  void BeginSweep() {
    if (!sweeping()) std::swap(parked_, swept_);
  }
  bool sweeping() const { return swept_.size() > 0; }
  // The sweep's next one; its replier is null at the end.
  Held TakeSwept() { return swept_.TakeExpired(kNever); }

  Time NextDeadline() const { return std::min(parked_.NextDeadline(), swept_.NextDeadline()); }
  // As of PendingRequests.
  Held TakeExpired(Time now) {
    return swept_.NextDeadline() <= now ? swept_.TakeExpired(now) : parked_.TakeExpired(now);
  }
  std::size_t size() const { return parked_.size() + swept_.size(); }

 private:
  PendingRequests<Held> parked_;
  PendingRequests<Held> swept_;
};

}  // namespace coppice::node
