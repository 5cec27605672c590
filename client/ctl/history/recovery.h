#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "client/ctl/history/writer.h"

namespace coppice::ctl {

// The flags that `undo` and `snapshot extract` share.
struct RecoveryFlags {
  std::string prefix;
  std::string key;  // instead of a prefix
  LeasePolicy leases;
  bool yes = false;
  bool dry_run = false;
  bool force = false;
  std::int64_t txn_ops_max = HistoryReader::kTxnOpsDefault;
  std::int64_t quota_bytes = 0;  // 0: as the servers report; negative: space is not checked

  // With `bare_prefix`, a --prefix after the second argument has no value, and sets it.
  void Add(FlagSet& flags, bool* bare_prefix = nullptr);
  Outcome Check() const;
};

// Recovery holds a plan, shows it, asks, writes it and reports. The plan has all its values before
// the first write, so a compaction cannot stop it halfway. Thread: one; calls block.
class Recovery {
 public:
  Recovery(Context& context, const RecoveryFlags& flags);

  HistoryReader& reader() { return reader_; }
  std::vector<KeyRepair>& repairs() { return repairs_; }  // in key order
  // Sets the state that the repair returns its key to. Null: the key did not exist.
  Outcome SetTarget(KeyRepair& repair, const mvccpb::KeyValue* target);
  // Compares the repairs with the cluster. Call it before Run.
  Outcome Check() { return writer_.Check(repairs_); }
  // `after_prompt`, if set, may withdraw repairs that became outdated while the user was reading.
  Outcome Run(const std::function<void()>& after_prompt = nullptr);
  std::size_t Count(KeyRepair::State state) const;

 private:
  std::uint64_t PendingBytes() const;
  Outcome CheckSpace();
  void List(const std::function<bool(const KeyRepair&)>& wanted, std::string_view heading,
            bool all) const;
  void PrintPlan(std::size_t transactions) const;
  Outcome Write(bool atomic);
  void PrintResult() const;
  void PrintLeaseHint() const;

  const Context& context_;
  const Options& options_;
  const RecoveryFlags& flags_;
  HistoryReader reader_;
  Spool spool_;
  SpaceGuard space_;
  RepairWriter writer_;
  std::vector<KeyRepair> repairs_;
};

}  // namespace coppice::ctl
