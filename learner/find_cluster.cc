#include "learner/find_cluster.h"

#include <fmt/format.h>

#include <memory>
#include <utility>

#include "common/base/log.h"
#include "common/io/loop.h"
#include "common/links/cluster_finder.h"
#include "common/process/before_start.h"

namespace coppice::learner {

StatusOr<links::Affiliation> FindCluster(process::Host& host, const io::TransportOptions& transport,
                                         std::vector<api::Url>& upstream,
                                         const process::LookAgain& look_again,
                                         const std::function<void(const std::string&)>& undecided) {
  constexpr Micros kPatience = 60 * kSecond;
  const std::unique_ptr<io::Loop> loop = host.MakeLoop("find");
  const std::unique_ptr<io::Transport> dialer = host.MakeTransport(*loop, transport, nullptr);
  links::Affiliation found;
  Status failure;
  std::function<void()> finish;
  links::ClusterFinder::Callbacks callbacks{.undecided = undecided, .look_again = look_again};
  callbacks.found = [&](const links::Affiliation& affiliation) {
    found = affiliation;
    finish();
  };
  callbacks.unreachable = [&](const links::PeerAddress& /*address*/, const Status& reason) {
    COPPICE_LOG(kWarn, "waiting for an upstream: {}", MessageOf(reason));
    failure = reason;
  };
  links::ClusterFinder finder(*loop, *dialer, upstream, std::move(callbacks));
  COPPICE_RETURN_IF_ERROR(process::RunBeforeStart(*loop, "stopped before an upstream was found",
                                                  [&](std::function<void()> done) {
                                                    finish = std::move(done);
                                                    finder.Start();
                                                    loop->RunAt(loop->now() + kPatience, [&] {
                                                      if (!finder.has_answer() && !look_again)
                                                        finish();
                                                    });
                                                  }));
  upstream = finder.upstreams();
  if (found.cluster_id != 0) return found;
  return MakeStatus(StatusCode::kUnavailable,
                    fmt::format("could not get the cluster ID from any --upstream: {}. "
                                "Give the peer address of a running voter or learner",
                                MessageOf(failure)));
}

}  // namespace coppice::learner
