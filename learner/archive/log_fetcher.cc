#include "learner/archive/log_fetcher.h"

#include <algorithm>
#include <utility>

#include "common/api/urls.h"
#include "common/replica/replica_wire.h"
#include "learner/alternates.h"

namespace coppice::learner {
namespace {

constexpr Micros kSourceSilentMax = 2 * kSecond;  // before another node is asked too

Status NotFetched(std::string_view why) {
  return MakeStatus(StatusCode::kUnavailable, why);
}

}  // namespace

LogFetcher::LogFetcher(node::StoreTier& tier, const Wanted& wanted, Done done)
    : tier_(tier), wanted_(wanted), done_(std::move(done)) {
  Take({});
  for (const api::Url& url : tier.core().log().Neighbors()) Dial(url.ToString());
  for (const auto& [id, node] : tier.core().registry().nodes()) {
    const replica::Registration& other = node.registration;
    if (other.role == NodeRole::kVoter && !other.peer_urls.empty()) Dial(other.peer_urls.front());
  }
}

void LogFetcher::Dial(const std::string& address) {
  const auto url = api::ParseUrl("upstream", address);
  if (!url.ok() || links_.contains(address)) return;
  const links::Link::Options options{
      .host = url->host,
      .port = url->port,
      .connection_class = io::ConnectionClass::kTail,
      .alternates = RegisteredAlternates(tier_.core().registry(), *url)};
  links::Link::Observer& observer = *this;
  auto& link = links_[address];
  link = std::make_unique<links::Link>(loop_, tier_.transport(), options, observer,
                                       Rng(tier_.runtime().host().RandomId()));
  link->Start();
}

// A node sends its state on connecting, and then at each heartbeat.
void LogFetcher::OnFrame(links::Link& link, const io::Frame& frame) {
  if (ended_ || link.tag != 0) return;
  if (frame.type == io::FrameType::kTailState) {
    replica::TailState state;
    const bool needed =
        source_ == nullptr || (source_ != &link && loop_.now() - source_heard_ > kSourceSilentMax);
    if (!needed || !replica::DecodeTailState(frame.payload, state)) return;
    if (state.commit >= wanted_.last.index) Subscribe(link);
  } else if (frame.type == io::FrameType::kTailEntries) {
    replica::TailEntries message;
    replica::DecodeTailEntries(frame.payload, message) ? Take(message.entries) : RuleOut(link);
  } else if (frame.type == io::FrameType::kTailBehind) {
    replica::TailBehind behind;
    if (replica::DecodeTailBehind(frame.payload, behind)) {
      for (const std::string& voter : behind.voters) Dial(voter);
    }
    RuleOut(link);
  } else if (frame.type == io::FrameType::kTailRefused) {
    RuleOut(link);
  }
}

void LogFetcher::OnDown(links::Link& link, const Status& /*reason*/) {
  if (source_ == &link) source_ = nullptr;
}

// A node of another history never has the entries. The learner may soon adopt that history, so the
// store should get its new chain first.
void LogFetcher::OnFailed(links::Link& link, const Status& reason) {
  if (!ended_ && reason.code() == StatusCode::kFailedPrecondition) RuleOut(link);
}

void LogFetcher::Subscribe(links::Link& link) {
  if (link.connection() == nullptr) return;
  source_ = &link;
  source_heard_ = loop_.now();
  const std::string request =
      replica::EncodeTailSubscribe({.cluster_id = tier_.core().lineage().cluster_id(),
                                    .node = tier_.facts().node,
                                    .index = reached_.index,
                                    .term = reached_.term,
                                    .credit = wanted_.bytes_max - bytes_,
                                    .insist = true});
  link.Send(io::FrameType::kTailSubscribe, request);
}

// An earlier source may still be sending, so entries can come twice.
void LogFetcher::Take(const std::vector<EntryPtr>& entries) {
  for (const EntryPtr& entry : entries) {
    if (entry->index() != reached_.index + 1) continue;
    entries_.push_back(entry);
    bytes_ += entry->record().size();
    reached_ = {entry->index(), entry->term()};
    if (reached_.index == wanted_.last.index) {
      return End(reached_ == wanted_.last ? OkStatus()
                                          : NotFetched("the upstream has another history"));
    }
    if (bytes_ >= wanted_.bytes_max) return End(NotFetched("they are too large"));
  }
  source_heard_ = loop_.now();
  EndAt(loop_.now() + kGivesUpAfter, NotFetched("no upstream or voter sent them in time"));
}

void LogFetcher::RuleOut(links::Link& link) {
  link.tag = 1;
  if (source_ == &link) source_ = nullptr;
  if (std::ranges::all_of(links_, [](const auto& each) { return each.second->tag != 0; })) {
    End(NotFetched("no upstream or voter has them any more"));
  }
}

void LogFetcher::End(const Status& status) {
  ended_ = true;
  EndAt(loop_.now(), status);
}

void LogFetcher::EndAt(Time time, const Status& status) {
  timer_.At(time, [this, status] {
    ended_ = true;
    const Done done = std::move(done_);
    status.ok() ? done(std::move(entries_)) : done(status);
  });
}

}  // namespace coppice::learner
