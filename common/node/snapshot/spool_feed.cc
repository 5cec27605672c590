#include "common/node/snapshot/spool_feed.h"

#include <algorithm>
#include <string>
#include <utility>

namespace coppice::node {
namespace {

constexpr Micros kFeedPatience = 3 * kSecond;
constexpr Micros kFeedPause = 1 * kSecond;  // after all upstreams have failed
constexpr std::size_t kFeedUpstreamsMax = 4096;

}  // namespace

SpoolFeed::SpoolFeed(io::Turns& turns, io::Transport& transport, const Options& options,
                     Start start, Rng rng)
    : turns_(turns),
      transport_(transport),
      options_(options),
      rng_(rng),
      upstreams_(std::move(start.upstreams)),
      last_index_(start.index),
      last_term_(start.term) {}

std::vector<EntryPtr> SpoolFeed::Step(Time now) {
  if (link_ != nullptr && (failed_ || now >= next_at_)) {
    link_ = nullptr;
    failed_ = subscribed_ = false;
    current_ = (current_ + 1) % upstreams_.size();
    // The upstream that delivered last gets a second try before the pause.
    next_at_ = ++failures_ % (upstreams_.size() + 1) == 0 ? now + kFeedPause : now;
  }
  if (link_ == nullptr && now >= next_at_) {
    const links::Link::Options address{.host = upstreams_[current_].host,
                                       .port = upstreams_[current_].port,
                                       .connection_class = io::ConnectionClass::kTail,
                                       .redial = false};
    links::Link::Observer& observer = *this;
    link_ = std::make_unique<links::Link>(turns_.loop(), transport_, address, observer,
                                          Rng(rng_.Next()));
    next_at_ = now + kFeedPatience;
    link_->Start();
  }
  return std::exchange(arrived_, {});
}

void SpoolFeed::Release(std::size_t bytes) {
  held_bytes_ -= bytes;
  if (!subscribed_) return;
  link_->Send(io::FrameType::kCredit, replica::EncodeTailCredit(static_cast<std::uint32_t>(bytes)));
}

void SpoolFeed::OnFrame(links::Link& /*link*/, const io::Frame& frame) {
  if (failed_) return;
  switch (frame.type) {
    case io::FrameType::kTailState:
      if (!OnState(frame.payload)) Fail();
      return;
    case io::FrameType::kTailEntries:
      if (!OnEntries(frame.payload)) Fail();
      return;
    case io::FrameType::kTailBehind:
      OnBehind(frame.payload);
      return Fail();
    case io::FrameType::kTailRefused:
      return Fail();
    default:
      return;
  }
}

bool SpoolFeed::OnState(std::string_view payload) {
  replica::TailState state;
  if (!replica::DecodeTailState(payload, state) || !state.rooted) return false;
  from_voter_ = state.path.size() == 1;
  if (options_.voters_only && !from_voter_) return false;
  // An upstream that is cut off from the leader still sends heartbeats.
  if (state.round_age >= 0 && state.round_age < kFeedPatience) Heard();
  if (std::exchange(subscribed_, true)) return true;
  const std::size_t credit = options_.window_bytes - std::min(options_.window_bytes, held_bytes_);
  link_->Send(io::FrameType::kTailSubscribe,
              replica::EncodeTailSubscribe({options_.cluster_id, options_.self, last_index_,
                                            last_term_, credit, /*insist=*/true}));
  return true;
}

bool SpoolFeed::OnEntries(std::string_view payload) {
  replica::TailEntries message;
  if (!subscribed_ || !replica::DecodeTailEntries(payload, message)) return false;
  for (EntryPtr& entry : message.entries) {
    if (entry->index() != last_index_ + 1 || entry->term() < last_term_) return false;
    last_index_ = entry->index();
    last_term_ = entry->term();
    held_bytes_ += entry->record().size();
    arrived_.push_back(std::move(entry));
  }
  failures_ = 0;
  truncated_ = false;
  Heard();
  turns_.Now();
  return true;
}

void SpoolFeed::OnBehind(std::string_view payload) {
  replica::TailBehind message;
  if (!replica::DecodeTailBehind(payload, message)) return;
  truncated_ = truncated_ || from_voter_;
  for (const std::string& voter : message.voters) {
    const auto url = api::ParseUrl("peer", voter);
    if (!url.ok() || upstreams_.size() >= kFeedUpstreamsMax) continue;
    if (std::count(upstreams_.begin(), upstreams_.end(), *url) == 0) upstreams_.push_back(*url);
  }
}

void SpoolFeed::Heard() {
  next_at_ = turns_.loop().now() + kFeedPatience;
}

// The link is destroyed in the next step, since it is the caller.
void SpoolFeed::Fail() {
  failed_ = true;
  turns_.Now();
}

}  // namespace coppice::node
