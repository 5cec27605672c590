#pragma once

#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/mvcc/effort.h"
#include "common/mvcc/record.h"
#include "common/mvcc/record_view.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// The rows of KvEngine::Family::kRev (docs/internals/formats.md): key = main u64 and sub u32,
// big-endian; value = one byte RowType, then the encoded KeyValue.
enum class RowType : char { kPut = 0, kTombstone = 1 };

std::string RowKey(RowId id);
bool ParseRowKey(std::string_view key, RowId& id);
// The result reuses the memory of `buffer`.
std::string RowValue(const Record& record, std::string buffer = {});
// Null if malformed.
RecordPtr ParseRow(RowId id, std::string_view value);
// False if malformed.
bool ViewRow(RowId id, std::string_view value, RecordView& out);
KvEngine::Write RowWrite(const Record& record, std::string buffer = {});

// RowBuffers keeps the memory of a batch's small rows for the next batch. Thread: the writer.
class RowBuffers {
 public:
  static constexpr std::size_t kCountMax = 512;
  static constexpr std::size_t kCapacityMax = 1024;  // of each, in bytes

  std::string Take();  // its contents are unspecified
  void Recycle(std::vector<KvEngine::Write> writes);

 private:
  std::vector<std::string> free_;
};

// The error that whoever asked gets for a row that cannot be read: kUnreadable, or kDamaged.
Error ReadErrorOf(const Status& status);

// ReadFailure makes a row that cannot be read the failure of one call, not the end of the process.
// While a ReadFailure lives, RowSource::Get on its thread notes there what failed and returns an
// empty record in place of the row. Whoever made it asks for the status before anything that the
// call computed is given out or kept. Thread: one.
class ReadFailure {
 public:
  ReadFailure();
  ~ReadFailure();
  ReadFailure(const ReadFailure&) = delete;
  ReadFailure& operator=(const ReadFailure&) = delete;

  const Status& status() const { return status_; }  // of the first row that failed
  // What the call answers: `error`, unless a row could not be read.
  Error Or(Error error) const { return status_.ok() ? error : ReadErrorOf(status_); }

 private:
  friend class RowSource;
  ReadFailure* const outer_;
  Status status_;
};

struct WantedRow {
  RowId id;
  std::size_t place = 0;  // the caller's name for it
};

// Where superseded versions are read from: the engine, and before it the rows that the running
// batch has not handed to it yet.
class RowSource {
 public:
  explicit RowSource(const KvEngine& engine, const std::vector<KvEngine::Write>* pending = nullptr)
      : engine_(&engine), pending_(pending) {}

  // The row must exist: a version that the index knows and no compaction released is missing only
  // from damaged storage. A row that cannot be read fails the call that a ReadFailure is there for;
  // without one the process ends rather than serve a wrong state.
  RecordPtr Get(RowId id) const;

  // Returns false if the row is not what the index says of it, which counts as damage.
  using Visit = std::function<bool(std::size_t place, const RecordView& row)>;
  // Sorts `rows` by ID and visits each. Rows that lie close together are read by a scan, at a
  // fraction of the cost of a Get each. Returns false, without visiting the rest, once `effort` is
  // over or a row has failed as in Get. `effort` may be null.
  bool GetMany(std::span<WantedRow> rows, Effort* effort, const Visit& visit) const;

 private:
  // The result may point to `buffer`.
  StatusOr<std::string_view> Read(RowId id, std::string& buffer) const;
  static void Fail(RowId id, const Status& status);

  const KvEngine* engine_;
  const std::vector<KvEngine::Write>* pending_;  // ascending
};

}  // namespace coppice::mvcc
