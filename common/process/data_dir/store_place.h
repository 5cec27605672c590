#pragma once

#include <cstdint>
#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/process/host.h"

namespace coppice::process {

// StorePlace knows in which directory the state store is. A node that is too far behind its log
// gets another node's state in a directory beside it, and Move then makes that one the store's, in
// one write that a crash leaves whole or undone. Kept in the file store.place; without it the store
// is in "store" (docs/internals/formats.md). Thread: one.
class StorePlace {
 public:
  StorePlace() = default;
  // Of the data directory `parent`. DataLoss: the file is damaged.
  static StatusOr<StorePlace> Load(io::Disk& disk, const std::string& parent);

  std::string path() const { return PathOf(number_); }
  std::string next_path() const { return PathOf(number_ + 1); }
  const std::string& parent() const { return parent_; }
  // Where the entries that follow those two stores' snapshots are spooled.
  std::string spool_path() const { return parent_ + "/spool-" + std::to_string(number_); }
  std::string next_spool_path() const { return parent_ + "/spool-" + std::to_string(number_ + 1); }
  // Where the one before was; empty if there was none.
  std::string old_path() const { return number_ == 0 ? std::string() : PathOf(number_ - 1); }
  // The entry up to which the store came from another node: its log goes on after it. 0: the store
  // has grown here.
  Index taken_at() const { return taken_at_; }

  // The store is in next_path() from now on, with the state as of `taken_at`. Durable when it
  // returns; after an error nothing has changed, unless that is Internal (io::ReplaceFile): then
  // the process must end.
  Status Move(io::Disk& disk, Index taken_at);

 private:
  std::string PathOf(std::uint64_t number) const;

  std::string parent_;
  std::uint64_t number_ = 0;
  Index taken_at_;
};

// At the start: removes what a crash has left of a state that was fetched, or replaced. Only the
// former is in the way.
Status RemoveOtherStores(const Storage& storage, const StorePlace& place);

}  // namespace coppice::process
