#include "test/sim/replace/archived_states.h"

#include <fmt/format.h>

#include "common/base/coding.h"

namespace coppice::sim {

StatusOr<ArchivedStates::State> ArchivedStates::Export(const archive::History& history,
                                                       Revision revision) {
  COPPICE_ASSIGN_OR_RETURN(const auto restored, archive_.Export(history, {.revision = revision}));
  if (restored.replay == nullptr) return State();
  State state{restored.replay->mark().revision, {}};
  mvcc::Store& store = restored.replay->store();
  mvcc::RangeOp all;
  all.range.unbounded = true;
  mvcc::RangeResult found;
  store.Visit([&](const mvcc::ReadView& view) { store.Range(view, all, found, nullptr); });
  VisitFields(found.kvs, [&state](std::uint32_t, std::uint64_t, std::string_view pair) {
    state.second.emplace(BytesFieldOf(pair, 1), BytesFieldOf(pair, 5));
    return true;
  });
  if (histories_.FindState(state.first, state.second)) return state;
  return MakeStatus(StatusCode::kInternal,
                    fmt::format("no history had the keys of revision {}", state.first));
}

Status ArchivedStates::Check() {
  const std::vector<archive::History> all = archive_.Histories();
  for (const State& earlier : exported_) {
    bool kept = false;
    for (const archive::History& history : all) {
      COPPICE_ASSIGN_OR_RETURN(const State state, Export(history, earlier.first));
      kept = kept || state == earlier;
    }
    if (kept) continue;
    return MakeStatus(StatusCode::kInternal,
                      fmt::format("an earlier history's revision {} is lost", earlier.first));
  }
  for (const archive::History& history : all) {
    COPPICE_RETURN_IF_ERROR(archive_.Verify(history));
    COPPICE_ASSIGN_OR_RETURN(const State end, Export(history, 0));
    if (end.first == 0) return MakeStatus(StatusCode::kInternal, "a history's end is lost");
    COPPICE_ASSIGN_OR_RETURN(const State some,
                             Export(history, archive_.rng().Between(1, end.first)));
    exported_.push_back(end);
    if (some.first != 0) exported_.push_back(some);
  }
  return OkStatus();
}

}  // namespace coppice::sim
