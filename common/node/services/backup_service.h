#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/node/requests/side_work.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// BackupService answers Maintenance/Snapshot: the whole store as a file in etcd's format
// (backup::EtcdFile), made beside the loop as fast as its client takes it. The file is that of one
// moment, and keeps what is erased meanwhile on the disk: so there are few at a time, and one that
// its client leaves unread for a minute is given up. A backup also fails if the disk needs the
// space that it holds (ADR 0014), or if it outlasts its store, which a snapshot has replaced.
//
// A backup first waits for its consistency, as a read does. A serializable one, which is the
// default, tries a ReadIndex round for up to a second, and then takes what the node has.
// Thread: its loop's.
class BackupService {
 public:
  // `host` may be null in tests that ask for no backup.
  BackupService(io::Loop& loop, process::Host* host, StateAccess& state);
  void Register(MethodTable& table);
  bool idle() const { return *backups_ == 0; }

 private:
  struct Backup;
  class Measuring;
  class Making;
  class Parts;
  class RoundAttempt;

  void Snapshot(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void StartWhenFresh(const api::Request& request, const api::Request& read,
                      std::unique_ptr<api::Replier> replier);
  void Start(const api::Request& request, std::unique_ptr<api::Replier> replier);

  io::Loop& loop_;
  StateAccess& state_;
  const std::shared_ptr<int> backups_ = std::make_shared<int>(0);
  std::unique_ptr<SideWork> side_;  // null: there is no host
};

}  // namespace coppice::node
