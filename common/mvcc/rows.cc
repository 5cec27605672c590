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

bool HasRowType(std::string_view value, RowType type) {
  return value.starts_with(static_cast<char>(type));
}

Status MalformedRow() {
  return MakeStatus(StatusCode::kDataLoss, "it is malformed");
}

// The least number of rows from `a` to `b`, if none was erased.
std::int64_t RowDistance(RowId a, RowId b) {
  return a.main == b.main ? b.sub - a.sub : b.main - a.main + b.sub;
}

// ManyRows holds the rows that GetMany has yet to visit, and scans where that pays. IDs do not tell
// how many rows a revision has, nor how large they are. So it keeps a balance of what scans have
// saved and wasted, and starts none while that is negative. The unit is one step of a scan.
class ManyRows {
 public:
  ManyRows(std::span<const WantedRow> rows, Effort* effort, const RowSource::Visit& visit)
      : rows_(rows), effort_(effort), visit_(visit) {}

  bool done() const { return rows_.empty() || over_; }
  bool over() const { return over_; }
  RowId next() const { return rows_.front().id; }

  // Visits the next row. False if `value` is not that row.
  bool Take(std::string_view value) {
    RecordView row;
    if (!ViewRow(next(), value, row) || !visit_(rows_.front().place, row)) return false;
    rows_ = rows_.subspan(1);
    balance_ = std::min(balance_ + 1, kBalanceMax);  // so that scans are tried again in time
    Spend(kGetCost, value);
    return true;
  }

  // Whatever makes a scan end early, an error too, leaves the next row to a Get.
  void ScanIfDense(const KvEngine& engine) {
    if (balance_ < 0 || rows_.size() < kRunMin) return;
    std::int64_t distance = 0;
    for (std::size_t i = 1; i < kRunMin; ++i) distance += RowDistance(rows_[i - 1].id, rows_[i].id);
    if (distance > kRunDistanceMax) return;
    balance_ -= kSeekCost;
    engine.ScanWhileCheap(RowKey(next()),
                          [this](auto key, auto value) { return Pass(key, value); });
  }

 private:
  static constexpr std::int64_t kGetCost = 8;
  static constexpr std::int64_t kSeekCost = 32;
  static constexpr std::int64_t kBalanceMax = 256;
  static constexpr std::size_t kStepBytes = 1024;  // cost as much as a step
  // A scan starts at this many rows within that distance, and ends before a larger gap.
  static constexpr std::size_t kRunMin = 8;
  static constexpr std::int64_t kRunDistanceMax = 32;
  static constexpr std::int64_t kGapMax = 32;

  bool Pass(std::string_view key, std::string_view value) {
    RowId id;
    if (!ParseRowKey(key, id) || id > next()) return false;
    if (id < next()) balance_ -= Spend(1, value);
    while (!done() && id == next()) {
      if (!Take(value)) return false;
      balance_ += kGetCost - 2;
    }
    return !done() && balance_ > -kBalanceMax / 4 && RowDistance(id, next()) <= kGapMax;
  }

  std::int64_t Spend(std::int64_t steps, std::string_view value) {
    steps += static_cast<std::int64_t>(value.size() / kStepBytes);
    over_ = effort_ != nullptr && !effort_->Spend(steps);
    return steps;
  }

  std::span<const WantedRow> rows_;
  Effort* const effort_;
  const RowSource::Visit& visit_;
  std::int64_t balance_ = 0;
  bool over_ = false;
};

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
  const bool tombstone = HasRowType(value, RowType::kTombstone);
  if (!tombstone && !HasRowType(value, RowType::kPut)) return nullptr;
  return Record::Parse(value.substr(1), id, tombstone);
}

bool ViewRow(RowId id, std::string_view value, RecordView& out) {
  const bool tombstone = HasRowType(value, RowType::kTombstone);
  return (tombstone || HasRowType(value, RowType::kPut)) &&
         ViewRecord(value.substr(1), id, tombstone, out);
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
  std::string buffer;
  const StatusOr<std::string_view> value = Read(id, buffer);
  if (RecordPtr record = value.ok() ? ParseRow(id, *value) : nullptr) return record;
  Fail(id, value.ok() ? MalformedRow() : value.status());
  return Record::MakeTombstone("", id);
}

bool RowSource::GetMany(std::span<WantedRow> rows, Effort* effort, const Visit& visit) const {
  const auto earlier = [](const WantedRow& a, const WantedRow& b) { return a.id < b.id; };
  if (!std::ranges::is_sorted(rows, earlier)) std::sort(rows.begin(), rows.end(), earlier);
  ManyRows many(rows, effort, visit);
  std::string buffer;
  while (!many.done()) {
    many.ScanIfDense(*engine_);
    if (many.done()) break;
    const StatusOr<std::string_view> value = Read(many.next(), buffer);
    if (value.ok() && many.Take(*value)) continue;
    Fail(many.next(), value.ok() ? MalformedRow() : value.status());
    return false;
  }
  return !many.over();
}

void RowSource::Fail(RowId id, const Status& status) {
  LogFailure(id, status);
  COPPICE_CHECK(current_failure != nullptr, "a version that is not compacted can be read");
  if (current_failure->status_.ok()) current_failure->status_ = status;
}

StatusOr<std::string_view> RowSource::Read(RowId id, std::string& buffer) const {
  const std::string key = RowKey(id);
  if (pending_ != nullptr) {
    const auto at =
        std::lower_bound(pending_->begin(), pending_->end(), key,
                         [](const auto& write, const auto& k) { return write.key < k; });
    if (at != pending_->end() && at->key == key) return std::string_view(at->value);
  }
  const Status status = engine_->Get(KvEngine::Family::kRev, key, buffer);
  if (status.code() == StatusCode::kNotFound) {
    return MakeStatus(StatusCode::kDataLoss, "it is missing from the store");
  }
  COPPICE_RETURN_IF_ERROR(status);
  return std::string_view(buffer);
}

}  // namespace coppice::mvcc
