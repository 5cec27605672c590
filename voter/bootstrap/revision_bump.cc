#include "voter/bootstrap/revision_bump.h"

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/mvcc/meta.h"
#include "common/mvcc/stamps/stamp_row.h"
#include "common/node/snapshot/replay_entries.h"
#include "common/state/machine.h"

namespace coppice::voter {
namespace {

constexpr auto kMetaFamily = mvcc::KvEngine::Family::kMeta;
constexpr std::size_t kLogBytesPerRead = 4U << 20;
constexpr std::size_t kStampRowsPerErasure = 4096;

// A compaction erases stamp rows by number, starting at the oldest. If any were left, it would
// issue an erasure for every row of the gap.
Status EraseStampRows(mvcc::KvEngine& engine) {
  std::string begin = mvcc::StampRowKey(0);
  while (true) {
    std::vector<mvcc::KvEngine::Write> erasures;
    COPPICE_RETURN_IF_ERROR(engine.Scan(
        kMetaFamily, begin, mvcc::StampRowKey(INT64_MAX), [&](std::string_view key, auto /*row*/) {
          erasures.push_back({kMetaFamily, std::string(key), "", true});
          return erasures.size() < kStampRowsPerErasure;
        }));
    if (erasures.empty()) return OkStatus();
    begin = erasures.back().key;
    COPPICE_RETURN_IF_ERROR(node::RetryStalls(engine, [&] { return engine.Apply(erasures); }));
  }
}

}  // namespace

Status ApplyWholeLog(const wal::Wal& wal, mvcc::Store& store) {
  state::Machine machine(store);
  COPPICE_RETURN_IF_ERROR(machine.Load());
  std::vector<EntryPtr> entries;
  for (Index next = state::AppliedMarkOf(store).applied + 1; next <= wal.last_index();
       next = entries.back()->index() + 1) {
    COPPICE_RETURN_IF_ERROR(wal.Read(next, wal.last_index(), kLogBytesPerRead, entries));
    COPPICE_RETURN_IF_ERROR(node::ReplayEntries(entries, machine));
  }
  return store.upkeep().Flush();
}

// The compaction gets no mvcc::DeleteMark, so the reopened store proves no range unchanged across
// it: the lost writes may have changed any key.
Status BumpRevision(mvcc::Store& store, Revision revision) {
  mvcc::AppliedMark mark = state::AppliedMarkOf(store);
  mark.revision = revision;
  std::vector<mvcc::KvEngine::Write> rows = {
      {kMetaFamily, std::string(mvcc::kMetaApplied), mvcc::EncodeApplied(mark)},
      {kMetaFamily, std::string(mvcc::kMetaCompact), mvcc::EncodeRevision(revision)}};
  // The newest stamp row is stored behind the newest time, which stays so that times never fall.
  COPPICE_ASSIGN_OR_RETURN(const std::string head, store.GetMeta(mvcc::kStampHeadKey));
  std::string_view stamps = head;
  if (mvcc::StampTime newest; mvcc::ReadStampTime(stamps, newest)) {
    rows.push_back({kMetaFamily, std::string(mvcc::kStampHeadKey),
                    head.substr(0, head.size() - stamps.size())});
  }
  const std::shared_ptr<mvcc::KvEngine> engine = store.engine();
  COPPICE_RETURN_IF_ERROR(EraseStampRows(*engine));
  COPPICE_RETURN_IF_ERROR(node::RetryStalls(*engine, [&] { return engine->Apply(rows); }));
  return engine->Flush();
}

}  // namespace coppice::voter
