#pragma once

#include <memory>

#include "absl/functional/any_invocable.h"
#include "common/io/service_order.h"

namespace coppice::io {

class AsioContext;

// DescriptorWaits holds at most one task that waits for a descriptor to become readable, and one
// that waits for it to become writable. Each runs once, also on an error or a hang-up, and also if
// the descriptor was ready before the wait began.
//
// A task may own this object, and this object may outlive the context. Destroy it before closing
// the descriptor; its tasks then do not run, and the loop destroys them later.
// Thread: the context's.
class DescriptorWaits {
 public:
  using Task = absl::AnyInvocable<void()>;

  DescriptorWaits(AsioContext& context, int descriptor);
  ~DescriptorWaits() { Cancel(); }
  DescriptorWaits(const DescriptorWaits&) = delete;
  DescriptorWaits& operator=(const DescriptorWaits&) = delete;

  // A call during a wait only replaces its task.
  // `ready`: the caller has buffered input, so the task is due whatever the kernel reports.
  void AwaitReadable(Task task, bool ready = false);
  void AwaitWritable(Task task);
  void SetPriority(Priority priority) { priority_ = priority; }  // of the waits that begin later
  bool awaits_readable() const;
  bool awaits_writable() const;

  void Cancel();  // as the destructor does; later waits are ignored

 private:
  struct State;

  template <bool Write>
  void Await(Task task, bool ready);
  bool Register(bool write);

  AsioContext& context_;
  const int descriptor_;
  Priority priority_ = Priority::kPeer;
  bool reports_writable_ = false;  // there has been a write wait since the registration
  std::shared_ptr<State> state_;   // shared with the pending waits; null once cancelled
};

}  // namespace coppice::io
