#include "learner/archive/time_confirmer.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/api/methods.h"
#include "common/api/own_request.h"
#include "common/base/coding.h"
#include "common/mvcc/stamps/stamp_reader.h"
#include "common/node/store_tier.h"

namespace coppice::learner {
namespace {

// The result arrives through the log. After a failure, the next interval tries again.
class IgnoredAnswer final : public api::OwnAnswers {
 public:
  void OnAnswer(const Status& /*status*/, std::string_view /*response*/) override {}
};

// RevisionAt logs a stamp entry unless the log has a later time than the one in the request.
void AskForTimeAfter(node::IoServices& io, Micros time) {
  static IgnoredAnswer ignored;
  api::Request request;
  request.method = api::Method::kRevisionAt;
  request.principal = api::kClusterPrincipal;
  request.deadline = io.loop().now() + api::kDefaultTimeout;
  std::string bytes;
  PutIntField(bytes, 1, static_cast<std::uint64_t>(std::max<Micros>(time, 1)));
  api::MakeOwnRequest(io.node(), request, std::move(bytes), ignored);
}

}  // namespace

void TimeConfirmer::Step(Time now, Revision revision) {
  const mvcc::Store& store = tier_.core().store();
  if (!schedule_) schedule_.emplace(now, revision, mvcc::NewestStampTime(store) != 0);
  if (!schedule_->Step(now, revision)) return;
  node::IoServices& io = tier_.io(0);
  const Micros newest = mvcc::NewestStampTime(store);
  io.loop().Post([&io, newest, alive = std::weak_ptr(alive_)] {
    if (!alive.expired()) AskForTimeAfter(io, newest);
  });
}

}  // namespace coppice::learner
