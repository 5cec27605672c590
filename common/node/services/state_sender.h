#pragma once

#include <atomic>
#include <cstdint>
#include <list>
#include <map>
#include <memory>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/io/timer.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"
#include "common/node/snapshot/snapshot_reader.h"

namespace coppice::node {

// StateSender sends snapshots to nodes that are too far behind the log, a part for each request
// (api::Method::kState). It keeps a snapshot for a while after the last request, so that a transfer
// can resume, unless the disk needs the space. Few nodes are served at a time. Reads on a worker
// thread. Thread: its loop's.
class StateSender {
 public:
  // `part_bytes`: of the state, in each answer. `host` may be null if no request ever comes.
  StateSender(io::Loop& loop, process::Host* host, StateAccess& state, std::size_t part_bytes);
  void Register(MethodTable& table);
  // Snapshots that were read to their end for another node. Any thread.
  std::uint64_t sent() const { return sent_.load(); }

 private:
  struct Pinned {
    std::shared_ptr<SnapshotReader> reader;  // used and destroyed by the worker
    const mvcc::KvEngine* engine = nullptr;  // which the reader keeps open
    std::uint64_t fetcher = 0;               // its node ID
    Time asked_at = 0;
    bool resumes = false;     // the fetcher has chosen this source, and waits out long stalls
    bool superseded = false;  // it has asked for a new snapshot since
    bool files = false;
    bool sent = false;      // all of it
    bool checking = false;  // the worker is to check its disk space
  };
  using Pins = std::map<std::uint64_t, Pinned>;

  void Send(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Begin(std::uint64_t fetcher, StateQuestion question, std::unique_ptr<api::Replier> replier);
  bool MaySendFiles(const StateQuestion& question);
  void Read(const StateQuestion& question, std::unique_ptr<api::Replier> replier);
  void SendHead(const StatePart& head, api::Replier& replier);
  void MakeRoom(std::uint64_t fetcher);
  Micros KeptFor(const Pinned& pinned);
  void DropUnused();
  void CheckSpace(std::uint64_t id);
  Pins::iterator Drop(Pins::iterator pin);

  io::Loop& loop_;
  StateAccess& state_;
  const std::size_t part_bytes_;
  Pins pinned_;
  std::list<std::unique_ptr<api::Replier>> reading_;  // their parts are at the worker
  std::uint64_t last_ = 0;
  Time rows_until_ = 0;  // after a checkpoint has filled the disk
  std::atomic<std::uint64_t> sent_{0};
  io::Timer timer_{loop_};  // while there are any
  std::unique_ptr<process::Host::Worker> worker_;
};

}  // namespace coppice::node
