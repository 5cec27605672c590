#include "common/mvcc/rows.h"

#include <algorithm>
#include <atomic>
#include <bit>
#include <utility>

#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "common/base/prefetch.h"

namespace coppice::mvcc {

namespace {

constexpr std::size_t kRowKeySize = 12;

thread_local ReadFailure* current_failure = nullptr;

// A damaged row may be asked for again and again: the 1st, 2nd, 4th, 8th... time is logged.
void LogFailure(RowId id, const Status& status) {
  static std::atomic<std::uint64_t> failures{0};
  const std::uint64_t count = ++failures;
  if (!std::has_single_bit(count)) return;
  COPPICE_LOG(kError, "the row of revision {} (part {}) cannot be read: {}; {} such reads so far",
              id.main, id.sub, MessageOf(status), count);
}

}  // namespace

std::string RowKey(RowId id) {
  std::string key;
  PutBe64(key, static_cast<std::uint64_t>(id.main));
  PutBe32(key, id.sub);
  return key;
}

bool ParseRowKey(std::string_view key, RowId& id) {
  if (key.size() != kRowKeySize) return false;
  id.main = static_cast<Revision>(GetBe64(key.data()));
  id.sub = GetBe32(key.data() + 8);
  return true;
}

std::string RowValue(const Record& record, std::string buffer) {
  buffer.clear();
  buffer.reserve(1 + record.encoded().size());
  buffer.push_back(static_cast<char>(record.tombstone() ? RowType::kTombstone : RowType::kPut));
  buffer.append(record.encoded());
  return buffer;
}

RecordPtr ParseRow(RowId id, std::string_view value) {
  if (value.empty()) return nullptr;
  const auto type = static_cast<RowType>(value[0]);
  if (type != RowType::kPut && type != RowType::kTombstone) return nullptr;
  return Record::Parse(value.substr(1), id, type == RowType::kTombstone);
}

KvEngine::Write RowWrite(const Record& record, std::string buffer) {
  KvEngine::Write row{KvEngine::Family::kRev, RowKey(record.id()),
                      RowValue(record, std::move(buffer))};
  const bool other = failpoint::Reached("apply.other_value") != failpoint::Fault::kNone;
  if (other && !record.value().empty()) row.value.back() ^= 1;
  return row;
}

std::string RowBuffers::Take() {
  if (free_.empty()) return {};
  std::string buffer = std::move(free_.back());
  free_.pop_back();
  if (!free_.empty()) PrefetchLines(free_.back().data(), free_.back().size());
  return buffer;
}

void RowBuffers::Recycle(std::vector<KvEngine::Write> writes) {
  for (KvEngine::Write& write : writes) {
    if (free_.size() == kCountMax) return;
    if (write.family == KvEngine::Family::kRev && write.value.capacity() <= kCapacityMax) {
      free_.push_back(std::move(write.value));
    }
  }
}

Error ReadErrorOf(const Status& status) {
  return status.code() == StatusCode::kDataLoss ? Error::kDamaged : Error::kUnreadable;
}

ReadFailure::ReadFailure() : outer_(current_failure) {
  current_failure = this;
}

ReadFailure::~ReadFailure() {
  current_failure = outer_;
}

RecordPtr RowSource::Get(RowId id) const {
  StatusOr<RecordPtr> record = Read(id);
  if (record.ok()) return *std::move(record);
  LogFailure(id, record.status());
  COPPICE_CHECK(current_failure != nullptr, "a version that is not compacted can be read");
  if (current_failure->status_.ok()) current_failure->status_ = record.status();
  return Record::MakeTombstone("", id);
}

StatusOr<RecordPtr> RowSource::Read(RowId id) const {
  const std::string key = RowKey(id);
  if (pending_ != nullptr) {
    const auto at =
        std::lower_bound(pending_->begin(), pending_->end(), key,
                         [](const auto& write, const auto& k) { return write.key < k; });
    if (at != pending_->end() && at->key == key) return ParseRow(id, at->value);
  }
  std::string value;
  const Status status = engine_->Get(KvEngine::Family::kRev, key, value);
  if (status.code() == StatusCode::kNotFound) {
    return MakeStatus(StatusCode::kDataLoss, "it is missing from the store");
  }
  COPPICE_RETURN_IF_ERROR(status);
  RecordPtr record = ParseRow(id, value);
  if (record == nullptr) return MakeStatus(StatusCode::kDataLoss, "it is malformed");
  return record;
}

}  // namespace coppice::mvcc
