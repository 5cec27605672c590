#include "voter/leader/authority.h"

#include <algorithm>
#include <utility>

#include "common/base/mutant.h"

namespace coppice::voter {
namespace {

using replica::Footprint;
using replica::ForEachSlot;
using replica::SlotBit;

constexpr Micros kWritesPerDuration = 8;

}  // namespace

void LeaseAuthority::Observe(Time now, const LogState& log,
                             const replica::LeasedPrefixesPtr& list) {
  const auto precision = [this] { return std::pair(changing_, classified()); };
  const auto before = precision();
  if (list != list_) {
    list_ = list;
    unclassified_ = log.last;
    slots_ = {};
    ++generation_;
  }
  log_ = log;
  changing_ = log.newest_change > log.applied;
  if (precision() != before) ++generation_;
  if (changing_ || old_leases_over_at_ != kNever) return;
  // The entry that emptied the list was proposed only after all leases had ended.
  if (list_->ranges.empty() || COPPICE_MUTANT(kNoWaitAtNewLeader)) {
    old_leases_over_at_ = now;
  } else if (classified()) {
    old_leases_over_at_ = now + list_->duration;
  }
}

Footprint LeaseAuthority::Classify(std::string_view payload, const mvcc::Store& store) const {
  if (changing_) return {replica::kEverySlot};
  replica::PrefixSet attaching = 0;
  ForEachSlot(list_->All(), [&](std::size_t slot) {
    if (!classified() || slots_[slot].attached > log_.applied) attaching |= SlotBit(slot);
  });
  return FootprintOf(*list_, payload, store, attaching);
}

// A leaky bucket counts the steps that write each prefix.
void LeaseAuthority::Proposing(Time now, const Footprint& footprint) {
  proposing_.Add(footprint);
  ForEachSlot(footprint.touches, [&](std::size_t slot) {
    Time& busy_until = slots_[slot].busy_until;
    busy_until = std::min(std::max(busy_until, now) + list_->duration / kWritesPerDuration,
                          now + 2 * list_->duration);
  });
}

// `last` also covers a revocation that is in the same step as the put that it undoes.
void LeaseAuthority::Proposed(Index last) {
  const Footprint footprint = std::exchange(proposing_, {});
  ForEachSlot(footprint.touches, [&](std::size_t slot) { slots_[slot].written = last; });
  ForEachSlot(footprint.attaches, [&](std::size_t slot) { slots_[slot].attached = last; });
}

replica::ReadLease LeaseAuthority::Create(Time now, std::size_t slot, Time confirmed_at) const {
  const Index index = std::max(slots_[slot].written, unclassified_);
  const bool settled =
      !changing_ && log_.applied >= index && (proposing_.touches & SlotBit(slot)) == 0;
  const bool hot = slots_[slot].busy_until > now + list_->duration;
  if (confirmed_at == 0 || confirmed_at < leads_since_ || !settled || hot) return {};
  return {index, replica::Validity::Within(confirmed_at, list_->duration)};
}

}  // namespace coppice::voter
