#include "common/mvcc/snapshots.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/check.h"
#include "common/mvcc/hash.h"
#include "common/mvcc/store_impl.h"
#include "common/mvcc/store_state.h"

namespace coppice::mvcc {
namespace {

constexpr std::size_t kStagedRingBytes = 64U << 10;

// Whether `next` may be installed in place of `state`: what readers have seen stays true.
Status CheckLater(const AppliedState& state, const AppliedState& next) {
  const auto refuse = [](std::string_view what, auto is, auto was) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "store: the snapshot's " + std::string(what) + " is " + std::to_string(is) +
                          ", below " + std::to_string(was) + ", which this store has reached");
  };
  if (next.applied < state.applied) {
    return refuse("applied index", next.applied.value(), state.applied.value());
  }
  if (next.revision < state.revision) return refuse("revision", next.revision, state.revision);
  if (next.compact_revision < state.compact_revision) {
    return refuse("compact revision", next.compact_revision, state.compact_revision);
  }
  return OkStatus();
}

// The options for a generation that must fit beside the current one. Values for which there is no
// room return to memory as they are read.
StoreOptions OptionsBeside(const StoreState& state) {
  const ViewTable::Guest guest = state.Visit();
  const PublishedView& held = guest.view();
  StoreOptions options = state.options().Current();
  const std::uint64_t budget = options.values.bytes;
  options.values.bytes = std::max(budget / 4, budget - std::min(budget, held.value_bytes));
  std::uint64_t& room = options.memory.store_bytes;
  room -= std::min(room, held.memory.index + held.memory.values);
  options.stops_at_memory_limit = true;
  return options;
}

std::unique_ptr<GenerationImpl> ImplOf(std::unique_ptr<Generation> generation) {
  return std::unique_ptr<GenerationImpl>(static_cast<GenerationImpl*>(generation.release()));
}

}  // namespace

StatusOr<std::unique_ptr<Generation>> Snapshots::Prepare(std::unique_ptr<KvEngine> engine,
                                                         LoadProgress* progress) const {
  COPPICE_ASSIGN_OR_RETURN(
      std::unique_ptr<GenerationImpl> loaded,
      GenerationImpl::Load(std::move(engine), OptionsBeside(state_), progress));
  return std::unique_ptr<Generation>(std::move(loaded));
}

std::unique_ptr<Store> Snapshots::Stage(std::unique_ptr<Generation> prepared) const {
  StoreOptions options = OptionsBeside(state_);
  options.ring_bytes = std::min(options.ring_bytes, kStagedRingBytes);
  options.compaction_hashes = 0;
  return std::make_unique<StoreImpl>(ImplOf(std::move(prepared)), options);
}

std::unique_ptr<Generation> Snapshots::Unstage(std::unique_ptr<Store> staged) const {
  StoreState& state = staged->snapshots().state_;
  state.current().ring.Trim(0);
  const Retired retired = state.retired();  // copies share one list
  staged.reset();
  std::unique_ptr<Generation> generation = retired.Take();
  COPPICE_CHECK(generation != nullptr, "no engine() pointer outlives a staged store");
  return generation;
}

Status Snapshots::Install(std::unique_ptr<Generation> next) {
  std::shared_ptr<GenerationImpl> installed = state_.retired().Share(ImplOf(std::move(next)));
  COPPICE_RETURN_IF_ERROR(CheckLater(state_.current().state, installed->state));
  const std::shared_ptr<GenerationImpl> replaced = state_.Newest();
  hasher_.memory().DropPending();
  // fresh_as_of stays: the new state has all that the old one had.
  state_.Use(std::move(installed));
  // A flush that waited for space would keep the old files, and so the space that it waits for.
  replaced->engine->StopCompacting();
  return OkStatus();
}

std::unique_ptr<Generation> Snapshots::TakeRetired() {
  return state_.retired().Take();
}

}  // namespace coppice::mvcc
