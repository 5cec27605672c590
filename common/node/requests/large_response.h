#pragma once

#include <cstddef>
#include <memory>

#include "common/api/node.h"
#include "common/api/wire/encode.h"
#include "common/base/budget.h"
#include "common/mvcc_types/ops.h"
#include "common/node/requests/pending_writes.h"
#include "common/node/requests/side_work.h"

namespace coppice::node {

// Returns about how many bytes of keys and values a delete or a transaction returns; otherwise 0.
std::size_t ReturnedBytes(const mvcc::CommandResult& result);

// LargeResponse encodes the response to a write on a worker thread, and sends it at its client's
// pace. Copying it on the leader's event loop could take long enough to cause an election. It
// counts against `memory`, unless that is null, until it is sent. Thread: as SideJob.
class LargeResponse final : public SideJob {
 public:
  static constexpr std::size_t kBytesMin = 16U << 20;

  LargeResponse(PendingWrite write, const api::ResponseHeader& header, mvcc::CommandResult result,
                const api::Served& served, Budget* memory);

  bool IsAwaited() const override { return replier_->IsAwaited(); }
  void Work() override;
  void Done() override;

 private:
  struct Body;

  const std::unique_ptr<api::Replier> replier_;
  const EncodeResult encode_;
  const api::ResponseHeader header_;
  mvcc::CommandResult result_;
  const api::Served served_;
  const std::shared_ptr<Body> body_;
};

}  // namespace coppice::node
