#pragma once

#include <functional>
#include <memory>
#include <string>

#include "common/archive/object.h"
#include "common/mvcc/store.h"
#include "learner/archive/uploader.h"

namespace coppice::learner {

// BaseWriter takes a checkpoint of the store, and uploads its files in parts and then the base that
// lists them, unless a file or a row is corrupt. One part is in memory at a time. Thread: the core
// loop's.
class BaseWriter {
 public:
  struct Events {
    // The checkpoint is taken. Returns the cluster ID and lineage as of now.
    std::function<archive::Header()> taken;
    // The base is in the archive, or could not be taken. DataLoss: the store is corrupt.
    std::function<void(const StatusOr<archive::Name>& base)> ended;
  };

  // `runtime`, `store` and `uploader` outlive it.
  BaseWriter(process::Runtime& runtime, mvcc::Store& store, Uploader& uploader,
             std::size_t part_bytes, Events events);
  ~BaseWriter();
  BaseWriter(const BaseWriter&) = delete;
  BaseWriter& operator=(const BaseWriter&) = delete;

  // Not while this or the uploader is busy.
  void Begin(const std::string& chain, const std::string& gap);
  // Ends the base, if there is one, with that error.
  void Abandon(const Status& why);
  // Abandons a base that holds a replaced store, or disk space that the store needs. Call it about
  // once a second.
  void ReleaseIfNeeded();
  bool busy() const { return work_ != nullptr; }
  // The time of the store's newest stamp when the last base was taken; 0 if it had none.
  Micros stamped() const { return stamped_; }

 private:
  struct Work;

  // Runs `step` on the worker, and then `next` unless the base has ended.
  void OnWorker(std::function<Status(Work&)> step, std::function<void()> next);
  void UploadNext();
  void Upload(archive::Name name, std::string object, std::function<void()> next);
  void End(const StatusOr<archive::Name>& base);

  const Clock& clock_;
  mvcc::Store& store_;
  Uploader& uploader_;
  const std::size_t part_bytes_;
  const Events events_;
  std::shared_ptr<Work> work_;
  Micros stamped_ = 0;
  bool checking_ = false;  // the disk space
  const std::unique_ptr<process::Host::Worker> worker_;
};

}  // namespace coppice::learner
