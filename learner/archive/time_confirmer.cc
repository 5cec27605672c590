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
  const Revision before = std::exchange(revision_, revision);
  if (before != 0 && before != revision) due_ = now + kAfterWrite;
  if (now < due_) return;
  due_ = now + kInterval;
  node::IoServices& io = tier_.io(0);
  const Micros newest = mvcc::NewestStampTime(tier_.core().store());
  io.loop().Post([&io, newest, alive = std::weak_ptr(alive_)] {
    if (!alive.expired()) AskForTimeAfter(io, newest);
  });
}

}  // namespace coppice::learner
