#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "common/api/node.h"
#include "common/api/wire/encode.h"
#include "common/base/recycled.h"
#include "common/mvcc/store.h"
#include "common/replica/read/read_queue.h"

namespace coppice::node {

// Question answers a request other than a Range or Txn from a view, such as a member list. It runs
// on the I/O loop, and may pass the replier on.
using Question = std::function<void(
    const mvcc::ReadView& view, std::unique_ptr<api::Replier> replier, const api::Served& served)>;
// Survey scans a whole view on a worker thread, and appends the encoded response.
using Survey =
    std::function<mvcc::Error(const mvcc::ReadView& view, const api::ResponseHeader& header,
                              mvcc::Effort& effort, std::string& response)>;
using ReadBody = std::variant<mvcc::RangeOp, mvcc::TxnOp, Question, Survey>;

// PendingRead holds a read from its arrival until its response.
struct PendingRead : replica::ReadNode, Recycled<PendingRead> {
  PendingRead(const api::Request& request, ReadBody&& its_body, std::unique_ptr<api::Replier> to)
      : ReadNode{.consistency = request.consistency, .deadline = request.deadline},
        body(std::move(its_body)),
        replier(std::move(to)),
        principal(request.principal),
        method(request.method),
        activity(api::ActivityOf(request)),
        pacing(request.pacing),
        span(request.span) {}

  const mvcc::RangeOp* range() const { return std::get_if<mvcc::RangeOp>(&body); }
  const mvcc::TxnOp* txn() const { return std::get_if<mvcc::TxnOp>(&body); }
  bool linearizable() const { return consistency.mode == ReadMode::kLinearizable; }

  ReadBody body;
  std::unique_ptr<api::Replier> replier;
  api::Principal principal;  // the replier owns its strings
  api::Method method;
  io::Activity activity;
  ReadPacing pacing;
  trace::SpanRef span;
  Time admitted = 0;
  std::int64_t keys = 0;  // that it scans; 0 for a single key
  bool paced = false;     // the RoundPacer counts it
  // What the request asked for, while the read waits for its connection's own revision instead.
  struct Bounds {
    Revision min_revision;
    Time deadline;
  };
  std::optional<Bounds> requested;
};
using PendingReadPtr = std::unique_ptr<PendingRead>;

}  // namespace coppice::node
