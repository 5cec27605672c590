#include "common/mvcc/stamps/stamp_writer.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/coding.h"

namespace coppice::mvcc {
namespace {

constexpr std::int64_t kStampRowsErasedMax = 512;  // in one slice

Status GetStampRow(const KvEngine& engine, std::string_view key, std::string& value) {
  const Status status = engine.Get(KvEngine::Family::kMeta, key, value);
  return status.code() == StatusCode::kNotFound ? OkStatus() : status;
}

}  // namespace

Status StampWriter::Load(const KvEngine& engine) {
  std::string head;
  std::string open;
  std::string doubts;
  COPPICE_RETURN_IF_ERROR(GetStampRow(engine, kStampDoubtsKey, doubts));
  COPPICE_RETURN_IF_ERROR(GetStampRow(engine, kStampHeadKey, head));
  COPPICE_RETURN_IF_ERROR(GetStampRow(engine, kStampOpenKey, open));
  if (head.empty()) return OkStatus();
  std::string_view rest = head;
  if (!ReadStampTime(rest, newest_) || !row_.Load(rest) || !doubts_.Decode(doubts)) {
    return MakeStatus(StatusCode::kDataLoss, "store: bad stamps");
  }
  // The row may be old. Its index and term then match no entry that is still to come.
  rest = open;
  if (EntryPtr entry; Entry::Read(rest, entry) == RecordError::kOk) Open(entry);
  opened_ = changed_ = false;
  first_row_ = StampRowOf(row_.last());
  return engine.Scan(KvEngine::Family::kMeta, kStampRowPrefix, StampRowKey(first_row_),
                     [this](std::string_view key, std::string_view /*row*/) {
                       if (key.size() != kStampRowPrefix.size() + sizeof(first_row_)) return true;
                       key.remove_prefix(kStampRowPrefix.size());
                       first_row_ = static_cast<std::int64_t>(GetBe64(key.data()));
                       return false;
                     });
}

void StampWriter::Open(const EntryPtr& entry) {
  auto batch = std::make_shared<Batch>();
  batch->entry = entry;
  open_ = nullptr;
  if (!DecodeStampEntry(entry->payload(), batch->stamps)) return;
  if (batch->stamps.time.time < newest_.time) return;
  newest_ = batch->stamps.time;
  doubted_ = doubts_.Add(newest_) || doubted_;
  open_ = std::move(batch);
  opened_ = changed_ = true;
}

void StampWriter::Add(const Entry& entry, Revision revision, std::string_view user,
                      Writes& writes) {
  if (open_ == nullptr || entry.term() != open_->entry->term()) return;
  const std::uint64_t position = entry.index() - open_->entry->index() - 1;
  const std::vector<std::string_view>& sources = open_->stamps.sources;
  if (position >= sources.size() || sources[position].empty()) return;
  if (row_.last() == 0) {
    first_row_ = StampRowOf(revision);
  } else if (StampRowOf(revision) != StampRowOf(row_.last())) {
    writes.push_back({KvEngine::Family::kMeta, StampRowKey(StampRowOf(row_.last())), row_.bytes()});
    row_ = {};
  }
  row_.Add(revision, open_->stamps.time, sources[position], user);
  changed_ = true;
}

void StampWriter::Finish(Index applied, Writes& writes) {
  if (open_ != nullptr && applied >= open_->entry->index() + open_->stamps.sources.size()) {
    open_ = nullptr;
  }
  if (std::exchange(opened_, false) && open_ != nullptr) {
    writes.push_back(
        {KvEngine::Family::kMeta, std::string(kStampOpenKey), std::string(open_->entry->record())});
  }
  if (std::exchange(doubted_, false)) {
    writes.push_back({KvEngine::Family::kMeta, std::string(kStampDoubtsKey), doubts_.Encode()});
  }
  if (!std::exchange(changed_, false)) return;
  std::string head;
  PutStampTime(head, newest_);
  head += row_.bytes();
  writes.push_back({KvEngine::Family::kMeta, std::string(kStampHeadKey), std::move(head)});
}

StampWriter::Writes StampWriter::Released(Revision compacted) const {
  const std::int64_t end =
      std::min(StampRowOf(std::min(compacted, row_.last())), first_row_ + kStampRowsErasedMax);
  Writes erasures;
  for (std::int64_t row = first_row_; row < end; ++row) {
    erasures.push_back({KvEngine::Family::kMeta, StampRowKey(row), "", true});
  }
  return erasures;
}

}  // namespace coppice::mvcc
