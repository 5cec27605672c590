#pragma once

#include "common/api/node.h"
#include "common/api/stream_handler.h"

namespace coppice::api {

// SnapshotStream is etcd's Maintenance/Snapshot on every tier: the node answers with a file
// (node::BackupService), which leaves in messages of 32 KiB at its client's pace, its hash alone in
// the last one. The file is as fresh as the call's metadata asks for; a listener's default does
// not apply. Thread: one loop's. Outlives the server.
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
