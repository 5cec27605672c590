#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "common/base/memory_plan.h"
#include "common/base/time.h"
#include "common/mvcc_types/event_memory.h"
#include "common/node/requests/read_grant.h"

namespace coppice::node {

// Sizes and times that no flag sets; the simulator makes them small, so that what is rare happens.
struct Tuning {
  Micros flush_interval = 30 * kSecond;         // of the state store
  std::size_t flush_bytes = 64U << 20;          // applied and not flushed
  std::size_t unapplied_bytes = 64U << 20;      // of a voter: committed, not in the store yet
  std::uint64_t apply_keys = 1000;              // that a command walks over on the core loop
  int pipeline_threads = 4;                     // from so many on, a node pipelines its writes
  std::size_t pipeline_entries = 16;            // smaller batches stay on the core loop
  std::size_t tail_window_bytes = 64U << 20;    // committed entries in memory for subscribers
  std::size_t event_ring_bytes = 64U << 20;     // recent events in memory for watchers
  std::size_t delete_table_bytes = 4U << 20;    // mvcc::DeleteTable
  std::size_t value_min = 128;                  // smaller values always stay in memory
  std::size_t watch_response_bytes = 2U << 20;  // beyond this `fragment` splits
  std::size_t watch_proof_work = 2048;          // of replica::QuietProofs in a turn
  Micros reads_per_turn = 1 * kMillisecond;     // of an io loop; the rest wait for the next turn
  std::int64_t read_steps = 4000;  // of a read on its loop (mvcc::Effort); longer ones leave it
  std::size_t read_part_bytes = 64U << 10;        // larger answers leave in parts
  Micros view_kept = 1 * kSecond;                 // by an answer that its client takes slowly
  std::size_t state_part_bytes = 1U << 20;        // of a node's whole state, for one that lags
  std::size_t spool_file_bytes = 1U << 20;        // of entries, while a snapshot is fetched
  ReadGrant::Options read_grant{};                // of each io loop
  std::uint64_t (*fragmented_bytes)() = nullptr;  // as in mvcc::StoreOptions
  int load_threads = 1;                           // likewise
  void (*on_load)() = nullptr;                    // likewise
  void (*on_load_thread)() = nullptr;             // likewise

  std::optional<mvcc::EventLimits> event_limits{};  // none: they follow the budget
  // With more connections at an io loop, idle proxies get its status less often.
  std::size_t crowd_connections = 64;

  void Follow(const MemoryPlan& plan) {
    flush_bytes = unapplied_bytes = tail_window_bytes = event_ring_bytes = plan.buffer_bytes;
    delete_table_bytes = plan.buffer_bytes / 16;
  }
};

}  // namespace coppice::node
