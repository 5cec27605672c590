#pragma once

#include "common/api/node.h"
#include "common/api/stream_handler.h"

namespace coppice::api {

// SnapshotStream is etcd's Maintenance/Snapshot on every tier: the node answers with a file
// (node::BackupService), which leaves in messages of 32 KiB at its client's pace, its hash alone in
// the last one. The file has what the node has applied, and is current only if the call's
// coppice-consistency is linearizable. Thread: one loop's. Outlives the server.
class SnapshotStream final : public StreamHandler {
 public:
  explicit SnapshotStream(Node& node) : node_(node) {}

  void OnMessage(rpc::Call& call, std::string_view message) override;
  void OnDrained(rpc::Call& call) override;
  void OnDone(rpc::Call& call) override;

 private:
  class Sender;
  class FileReplier;

  Node& node_;
};

}  // namespace coppice::api
