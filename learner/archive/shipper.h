#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "learner/archive/recorder.h"
#include "learner/archive/segment_spool.h"
#include "learner/archive/uploader.h"

namespace coppice::learner {

// Shipper writes segments to the spool, and uploads them from there in order. The last one stays
// in the spool, so that the next process can continue its chain. Thread: the core loop's.
class Shipper {
 public:
  struct Limits {
    std::uint64_t spool_bytes = 0;
    std::uint64_t memory_bytes = 0;  // of segments that wait for the spool's disk
  };
  // Resumption is what the target has of the earlier process's chain.
  struct Resumption {
    std::optional<archive::Name> base;  // the newest that it has had; it may be lost
    bool log_whole = true;              // from there to the spool
    std::deque<archive::Name> log{};    // the newest segments of that stretch
  };
  struct Events {
    std::function<void(const Resumption& found)> checked;  // the answer to Resume
    std::function<void(const archive::Name& segment)> shipped;
    // A segment is lost, or must not be uploaded. The spool is now empty.
    std::function<void(const std::string& why)> dropped;
  };

  // `runtime` and `uploader` outlive it.
  Shipper(process::Runtime& runtime, Uploader& uploader, SegmentSpool spool, const Limits& limits,
          Events events);

  // Takes over what an earlier process has left, and returns its last segment's header. Blocks, so
  // call it before the loops run.
  StatusOr<std::optional<archive::Header>> Recover();
  // Starts uploading that. First it checks that the spool continues the target, as it may not
  // after a power loss, or in an old copy of the data directory.
  void Resume();

  // Does not take the segment if a limit is reached. The error says which.
  Status Add(Segment segment);
  void NoteBase(const archive::Name& base);
  // Deletes all segments.
  void Clear();
  // Measures the free disk space on the worker.
  void PollDisk(std::function<void(std::uint64_t free_bytes)> done);
  // After the loops have stopped: writes to the spool what it lacks, and then `last`, and
  // uploads the spool for at most `wait` (Uploader::RunLast). Returns why some of it remains.
  Status Finish(std::optional<Segment> last, Micros wait);

  bool idle() const { return queue_.empty(); }
  // What waits for its upload, as it counts towards the limit.
  std::uint64_t bytes() const { return bytes_; }
  // Segment::fresh_as_of of the last one that was uploaded.
  Time shipped_as_of() const { return shipped_as_of_; }
  // How long that upload took, with its retries.
  Micros upload_time() const { return upload_time_; }

 private:
  struct Item {
    std::uint64_t number = 0;
    std::uint64_t bytes = 0;
    Time fresh_as_of = 0;
    std::shared_ptr<const Segment> unwritten{};
  };

  void Push(Item item);
  void Written(std::uint64_t number, const Status& status);
  void UploadNext();
  void Uploaded(const archive::Name& name);
  Status UploadRest(Micros wait);
  void Drop(const std::string& why);

  io::Loop& loop_;
  Uploader& uploader_;
  const SegmentSpool spool_;
  const Limits limits_;
  const Events events_;
  SegmentSpool::Contents recovered_;
  std::deque<Item> queue_;  // by number
  std::uint64_t next_number_ = 1;
  std::uint64_t kept_number_ = 0;  // uploaded, but still in the spool; 0: none
  std::uint64_t bytes_ = 0;
  std::uint64_t unwritten_bytes_ = 0;  // at the worker, even if Clear has dropped them
  bool polling_ = false;
  bool unchecked_ = false;  // Resume has not found yet that the spool continues the target
  Micros upload_time_ = 0;
  Time shipped_as_of_ = 0;
  std::unique_ptr<process::Host::Worker> worker_;
};

}  // namespace coppice::learner
