#include "common/ui/stop_notice.h"

#include <optional>
#include <utility>

#include "common/ui/gatherer.h"
#include "common/ui/sampler.h"

namespace coppice::ui {

StopNotice::StopNotice(io::Loop& loop, io::Transport& transport, const Roster& roster,
                       std::function<void()> done)
    : loop_(loop), done_(std::move(done)) {
  for (const replica::Registration& node : roster.nodes) {
    if (node.role != NodeRole::kVoter) continue;
    std::optional<links::Link::Options> options = PeerLinkOptions(node);
    if (!options) continue;
    options->redial = false;
    links::Link::Observer& observer = *this;
    links_.push_back(std::make_unique<links::Link>(loop_, transport, std::move(*options), observer,
                                                   Rng(node.id.value())));
    links_.back()->tag = links_.size();
    awaited_.insert(links_.size());
  }
  FinishAfter(awaited_.empty() ? 0 : kTimeout);
  for (const auto& link : links_) link->Start();
}

void StopNotice::OnUp(links::Link& /*link*/, io::Connection& connection) {
  FiguresRequest notice;
  notice.set_stopping(true);
  RequestFigures(connection, notice);
}

void StopNotice::OnFrame(links::Link& link, const io::Frame& frame) {
  if (frame.type == io::kFiguresFrame) Settle(link);
}

void StopNotice::Settle(const links::Link& link) {
  if (awaited_.erase(link.tag) != 0 && awaited_.empty()) FinishAfter(0);
}

void StopNotice::FinishAfter(Micros delay) {
  timer_.At(loop_.now() + delay, [this] {
    awaited_.clear();
    links_.clear();
    done_();
  });
}

}  // namespace coppice::ui
