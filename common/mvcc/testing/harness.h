#pragma once

#include <initializer_list>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/checkpoint.h"
#include "common/mvcc/memory_engine.h"
#include "common/mvcc/record.h"
#include "common/mvcc/store.h"
#include "common/mvcc/testing/kv.h"

namespace coppice::mvcc::testing {

// A place that survives a store: what the suites that run on both engines need of them.
class Place {
 public:
  virtual ~Place() = default;
  virtual std::unique_ptr<KvEngine> Open() = 0;
  // Loses what was not flushed. Nothing is open.
  virtual void Crash() = 0;
  // A copy of what `open` holds, which came from Open.
  virtual std::unique_ptr<KvEngine> Snapshot(KvEngine& /*open*/) { return nullptr; }
  // Makes writes fail, or work again; false if this place cannot.
  virtual bool FailWrites(bool /*fail*/) { return false; }
};

class MemoryPlace final : public Place {
 public:
  std::unique_ptr<KvEngine> Open() override { return std::make_unique<MemoryEngine>(disk_); }
  void Crash() override { disk_->Crash(); }
  std::unique_ptr<KvEngine> Snapshot(KvEngine& /*open*/) override {
    return std::make_unique<MemoryEngine>(disk_->Clone());
  }
  bool FailWrites(bool fail) override {
    disk_->SetFailure(fail ? MakeStatus(StatusCode::kResourceExhausted, "disk full") : OkStatus());
    return true;
  }
  MemoryDisk& disk() { return *disk_; }

 private:
  std::shared_ptr<MemoryDisk> disk_ = std::make_shared<MemoryDisk>();
};

// In a temporary directory, removed at the end. Closing never flushes, so that closing is crashing.
class RocksDbPlace final : public Place {
 public:
  RocksDbPlace();
  ~RocksDbPlace() override;
  std::unique_ptr<KvEngine> Open() override;
  void Crash() override {}
  std::unique_ptr<KvEngine> Snapshot(KvEngine& open) override;
  std::string NewPath() const { return dir_ + "/copy"; }  // beside the database

 private:
  std::string dir_;
  int snapshots_ = 0;
};

void SaveCheckpoint(const Checkpoint& checkpoint, const std::string& directory);
Kv ToKv(const Record& record);

// A store with the entries it was given, so that it can be opened again after a crash.
class Harness {
 public:
  explicit Harness(std::unique_ptr<Place> place, StoreOptions options = {});

  Store& store() { return *store_; }
  const std::vector<EntryPtr>& log() const { return log_; }
  Place& place() { return *place_; }
  void Reopen();  // applies again what the crash lost
  // The disk is full when the next Apply is tried first; then garbage is collected, and it is tried
  // again.
  void FailNextApply() { fail_next_ = true; }

  ApplyOutput Apply(std::vector<Command> commands, std::vector<MetaWrite> meta = {});
  CommandResult Apply(Command command);  // one
  Revision Put(std::string key, std::string value);
  std::int64_t Delete(KeyRange range);
  Error Compact(Revision revision);
  void CollectAll();
  // Takes values out of memory until they are within their budget; after each Apply, too.
  void TrimAll();

  // Applies what `ahead` has applied and this store has not, at most so many entries.
  void Follow(const Harness& ahead, std::size_t entries_max = SIZE_MAX);
  // The same at once: a snapshot of `ahead`. Any thread, while `ahead` rests.
  StatusOr<std::unique_ptr<Generation>> Prepare(Harness& ahead) const;
  Status Install(const Harness& ahead, std::unique_ptr<Generation> snapshot);

  const ReadView& View() { return store_->View(0); }
  RangeResult Range(const RangeOp& op, Error expected = Error::kNone);
  std::vector<Kv> Read(const RangeOp& op) { return ParseKvs(Range(op).kvs); }
  std::vector<EventBatchPtr> History(Revision from, bool with_prev = true);

 private:
  std::unique_ptr<Place> place_;
  const StoreOptions options_;
  void TryInVain(std::span<const EntryPtr> entries);

  std::vector<EntryPtr> log_;  // all that is applied
  std::unique_ptr<Store> store_;
  bool fail_next_ = false;
};

KeyRange Key(std::string_view key);
KeyRange Between(std::string_view begin, std::string_view end);
KeyRange All();
Command MakePut(std::string key, std::string value);
RangeOp Get(std::string_view key, Revision revision = 0);

}  // namespace coppice::mvcc::testing
