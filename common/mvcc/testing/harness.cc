#include "common/mvcc/testing/harness.h"

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "common/base/check.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"

namespace coppice::mvcc::testing {

RocksDbPlace::RocksDbPlace() {
  std::string pattern = (std::filesystem::temp_directory_path() / "coppice-mvcc-XXXXXX").string();
  COPPICE_CHECK(mkdtemp(pattern.data()) != nullptr);
  dir_ = pattern;
}

RocksDbPlace::~RocksDbPlace() {
  std::filesystem::remove_all(dir_);
}

std::unique_ptr<KvEngine> RocksDbPlace::Open() {
  auto engine = OpenRocksDb(dir_ + "/db");
  COPPICE_CHECK(engine.ok());
  return std::move(engine).value();
}

std::unique_ptr<KvEngine> RocksDbPlace::Snapshot(KvEngine& open) {
  const std::string path = NewPath() + std::to_string(++snapshots_);
  SaveCheckpoint(*open.TakeCheckpoint().value(), path);
  auto engine = OpenRocksDb(path);
  COPPICE_CHECK(engine.ok());
  return std::move(engine).value();
}

void SaveCheckpoint(const Checkpoint& checkpoint, const std::string& directory) {
  std::filesystem::create_directory(directory);
  for (std::size_t i = 0; i < checkpoint.files().size(); ++i) {
    std::string bytes;
    COPPICE_CHECK(checkpoint.Read(i, 0, checkpoint.files()[i].size, bytes).ok());
    std::ofstream(directory + "/" + checkpoint.files()[i].name, std::ios::binary) << bytes;
  }
}

Kv ToKv(const Record& record) {
  return ParseKv(record.encoded());
}

Harness::Harness(std::unique_ptr<Place> place, StoreOptions options)
    : place_(std::move(place)), options_(options) {
  Reopen();
}

void Harness::Reopen() {
  if (store_ != nullptr) {
    store_.reset();
    place_->Crash();
  }
  auto store = Store::Open(place_->Open(), options_);
  COPPICE_CHECK(store.ok());
  store_ = std::move(store).value();
  while (true) {  // a batch ends where a load from etcd ends
    const auto applied = View().applied.value();
    store_->Quiesce(0, true);
    COPPICE_CHECK(applied <= log_.size());
    ApplyOutput out;
    COPPICE_CHECK(store_->Apply({.entries = std::span(log_).subspan(applied)}, out).ok());
    if (out.loaded == 0) break;
  }
  TrimAll();
}

ApplyOutput Harness::Apply(std::vector<Command> commands, std::vector<MetaWrite> meta) {
  const std::size_t before = log_.size();
  for (const Command& command : commands) {
    log_.push_back(
        Entry::Make(Term(1), Index(log_.size() + 1), RecordKind::kCommand, EncodeCommand(command)));
  }
  if (std::exchange(fail_next_, false)) TryInVain(std::span(log_).subspan(before));
  ApplyOutput out;
  const Status status =
      store_->Apply({.entries = std::span(log_).subspan(before), .meta = meta}, out);
  COPPICE_CHECK(status.ok());
  store_->Quiesce(0, true);
  TrimAll();
  return out;
}

void Harness::TryInVain(std::span<const EntryPtr> entries) {
  if (!place_->FailWrites(true)) return;
  const ReadView before = View();
  ApplyOutput out;
  COPPICE_CHECK(!store_->Apply({.entries = entries}, out).ok());
  COPPICE_CHECK(out.results.empty() && View().root == before.root);
  store_->Quiesce(0, true);
  store_->upkeep().CollectGarbage();
  place_->FailWrites(false);
  store_->upkeep().CollectGarbage();
}

CommandResult Harness::Apply(Command command) {
  std::vector<Command> commands;
  commands.push_back(std::move(command));
  return std::move(Apply(std::move(commands)).results.at(0).second);
}

Revision Harness::Put(std::string key, std::string value) {
  return Apply(MakePut(std::move(key), std::move(value))).revision;
}

std::int64_t Harness::Delete(KeyRange range) {
  return std::get<DeleteResult>(Apply(DeleteOp{.range = std::move(range)}).value).deleted;
}

Error Harness::Compact(Revision revision) {
  return Apply(CompactOp{revision}).error;
}

void Harness::TrimAll() {
  while (store_->upkeep().TrimValues()) {
  }
}

void Harness::CollectAll() {
  while (store_->upkeep().CollectGarbage()) {
  }
}

void Harness::Follow(const Harness& ahead, std::size_t entries_max) {
  const std::size_t before = log_.size();
  const std::size_t count = std::min(entries_max, ahead.log_.size() - before);
  const auto missing = std::span(ahead.log_).subspan(before, count);
  log_.insert(log_.end(), missing.begin(), missing.end());
  ApplyOutput out;
  COPPICE_CHECK(store_->Apply({.entries = missing}, out).ok());
  store_->Quiesce(0, true);
  TrimAll();
}

StatusOr<std::unique_ptr<Generation>> Harness::Prepare(Harness& ahead) const {
  return store_->snapshots().Prepare(ahead.place().Snapshot(*ahead.store().engine()));
}

Status Harness::Install(const Harness& ahead, std::unique_ptr<Generation> snapshot) {
  COPPICE_RETURN_IF_ERROR(store_->snapshots().Install(std::move(snapshot)));
  log_ = ahead.log_;
  return OkStatus();
}

RangeResult Harness::Range(const RangeOp& op, Error expected) {
  RangeResult result;
  const Error error = store_->Range(0, View(), op, result);
  store_->Quiesce(0, true);
  COPPICE_CHECK(error == expected);
  return result;
}

std::vector<EventBatchPtr> Harness::History(Revision from, bool with_prev) {
  std::vector<EventBatchPtr> batches;
  const Revision to = View().revision;
  store_->Quiesce(0, true);
  while (from <= to) {
    COPPICE_CHECK(store_->ScanHistory(from, to, 3, with_prev, batches, from) == Error::kNone);
  }
  return batches;
}

KeyRange Key(std::string_view key) {
  return KeyRange::FromWire(key, "");
}
KeyRange Between(std::string_view begin, std::string_view end) {
  return KeyRange::FromWire(begin, end);
}
KeyRange All() {
  const std::string_view zero("\0", 1);
  return KeyRange::FromWire(zero, zero);
}
Command MakePut(std::string key, std::string value) {
  return PutOp{.key = std::move(key), .value = std::move(value)};
}
RangeOp Get(std::string_view key, Revision revision) {
  return {.range = Key(key), .revision = revision};
}

}  // namespace coppice::mvcc::testing
