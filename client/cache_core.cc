#include "client/cache_core.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "client/credentials.h"
#include "client/retry.h"
#include "client/session_revision.h"
#include "common/base/mutant.h"

namespace coppice::client {
namespace {

constexpr BackoffOptions kRetryPauses{50 * kMillisecond, kSecond};
constexpr BackoffOptions kProgressPauses{100 * kMillisecond, kSecond};
constexpr BackoffOptions kListWindows{kSecond, 8 * kSecond};
constexpr BackoffOptions kRefusalPauses{250 * kMillisecond, 4 * kSecond};
// Each attempt transfers as much as the limit.
constexpr BackoffOptions kLimitPauses{2 * kSecond, 60 * kSecond};
constexpr Micros kCatchUpSlack = 10 * kMillisecond;
constexpr Micros kCatchUpMax = 250 * kMillisecond;
constexpr Micros kCacheAgeMin = 5 * kMillisecond;
constexpr Micros kCacheAgeMax = 3600 * kSecond;
constexpr Micros kBoundShare = 5;  // a proof's read may use up this fraction of max_age

// Whether the client may no longer read the prefix, or the cluster is another one.
bool VoidsContents(const Status& status) {
  const StatusCode code = status.code();
  return code == StatusCode::kPermissionDenied || code == StatusCode::kUnauthenticated ||
         code == StatusCode::kInvalidArgument || code == StatusCode::kFailedPrecondition;
}

Status ClusterReplaced(std::string_view evidence) {
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("the cluster was replaced: {}", evidence));
}

}  // namespace

CacheCore::CacheCore(const CacheCoreOptions& options, Rng rng)
    : options_(options),
      range_(options.prefix),
      max_age_(std::clamp(options.max_age, kCacheAgeMin, kCacheAgeMax)),
      rng_(rng) {
  if (options.prefer == Prefer::kLeastBusy) endpoint_ = rng_.Below(options.endpoints);
}

void CacheCore::Step(Time now, CacheInput input, CacheEffects& out) {
  now_ = now;
  out_ = &out;
  std::visit([this](auto& one) { On(one); }, input);
  if (stage_ == Stage::kFollowing) AskForProgress();
  out_ = nullptr;
}

Time CacheCore::NextDeadline() const {
  return std::min({stage_due_, range_due_, progress_due_});
}

std::optional<CacheHit> CacheCore::Read(Time now, const CacheRead& read) const {
  if (!loaded_ || unchecked_write_) return std::nullopt;
  const etcdserverpb::ResponseHeader& header = loaded_->header;
  const Micros staleness = now - loaded_->fresh_as_of;
  if (staleness > read.bound || header.revision() < read.floor ||
      !CheckMinRevision(read.metadata, {header.cluster_id(), header.revision()}).ok()) {
    return std::nullopt;
  }
  CacheHit hit{.staleness = staleness, .last_change = loaded_->last_change};
  *hit.reply.mutable_header() = header;
  loaded_->contents.Read(read.request, hit.reply);
  return hit;
}

// It counts from the progress request, so a hung watch delays only the reads of one moment.
Time CacheCore::CatchUpDeadline(Time now, const CacheRead& read) const {
  if (stage_ != Stage::kFollowing || loaded_->header.revision() >= read.floor ||
      now - loaded_->fresh_as_of > read.bound) {
    return 0;
  }
  return progress_since_ + std::min(round_trip_ + kCatchUpSlack, kCatchUpMax);
}

CacheStats CacheCore::Stats(Time now) const {
  CacheStats stats{.lists = lists_, .error = error_};
  if (loaded_) {
    stats.age = now - loaded_->fresh_as_of;
    stats.bytes = loaded_->contents.bytes();
  }
  return stats;
}

void CacheCore::On(Timer& /*timer*/) {
  if (stage_due_ <= now_) {
    if (stage_ == Stage::kPaused) return Open();
    const std::string_view what = stage_ == Stage::kOpening ? "the watch was not created in time"
                                                            : "the endpoint gave no proof in time";
    return Fail(MakeStatus(StatusCode::kDeadlineExceeded, what));
  }
  if (range_due_ <= now_) SendNextRange();
}

void CacheCore::On(RaiseFloor& raise) {
  if (raise.written && COPPICE_MUTANT(kCacheForgetsOwnWrite)) return;
  floor_ = std::max(floor_, raise.revision);
  // The write may have gone to a recreated cluster, whose revisions are below the cache's.
  if (raise.written && stage_ != Stage::kFollowing) unchecked_write_ = true;
}

// --- The stream.

void CacheCore::Open() {
  stage_ = Stage::kOpening;
  stage_due_ = now_ + Patience();
  stream_id_ = ++last_id_;
  proof_ = {.begun = now_, .min_revision = loaded_ ? loaded_->header.revision() : 0};
  OpenStream open{.id = stream_id_, .options = OptionsOf(ReadMode::kLinearizable)};
  open.options.metadata.emplace_back("hasleader", "true");
  etcdserverpb::WatchCreateRequest& create = *open.request.mutable_create_request();
  create.set_key(range_.key());
  create.set_range_end(range_.range_end());
  if (loaded_ && !loaded_->history.empty()) {
    create.set_start_revision(loaded_->header.revision() + 1);
  }
  out_->emplace_back(std::move(open));
}

void CacheCore::On(StreamReceived& received) {
  if (received.id != stream_id_) return;
  etcdserverpb::WatchResponse& response = received.response;
  if (response.canceled()) return OnCanceled(response);
  if (stage_ == Stage::kOpening) return OnCreated(response.header(), std::move(received.history));
  if (!response.events().empty()) return OnEvents(response);
  if (stage_ == Stage::kFollowing) OnProgress(response.header().revision());
}

void CacheCore::OnCreated(const etcdserverpb::ResponseHeader& header, std::string history) {
  stream_cluster_ = header.cluster_id();
  // A server that names no history may be etcd, which creates watches at its local revision.
  const Revision known = history.empty() ? 0 : proof_.min_revision;
  if (const Status same = CheckCluster(header, known); !same.ok()) return Fail(same);
  stream_history_ = std::move(history);
  if (!loaded_ || loaded_->history.empty()) {
    stage_ = Stage::kListing;
    ++lists_begun_;
    // Keys beyond the watch's start could be of a history that its node never follows.
    listing_.emplace(range_, stream_history_.empty() ? 0 : header.revision(), options_.pages);
  } else if (loaded_->history == stream_history_) {
    stage_ = Stage::kFollowing;
    unchecked_write_ = false;
  } else {
    // This watch starts at a revision that may be another history's.
    loaded_->history.clear();
    return Pause(ListDelay());
  }
  stage_due_ = now_ + 2 * Patience();
  SendNextRange();
}

void CacheCore::OnCanceled(const etcdserverpb::WatchResponse& response) {
  const std::string& reason = response.cancel_reason();
  if (response.compact_revision() == 0) {
    return Fail(AuthErrorOfWatch(reason).value_or(
        MakeStatus(StatusCode::kUnavailable, "the server canceled the watch: " + reason)));
  }
  if (loaded_) loaded_->history.clear();
  Fail(MakeStatus(StatusCode::kOutOfRange,
                  reason.empty() ? "the watch fell behind a compaction" : reason));
}

void CacheCore::On(StreamEnded& ended) {
  if (ended.id != stream_id_) return;
  if (stage_ == Stage::kFollowing && !ended.history.empty()) {
    loaded_->history = std::move(ended.history);
  }
  Fail(ended.status.ok() ? MakeStatus(StatusCode::kUnavailable, "the server closed the stream")
                         : ended.status);
}

void CacheCore::OnEvents(etcdserverpb::WatchResponse& response) {
  auto& events = *response.mutable_events();
  if (stage_ == Stage::kFollowing) {
    Apply({std::make_move_iterator(events.begin()), std::make_move_iterator(events.end())});
    // A watch that is catching up with a proof is slow, not hung.
    if (proof_.revision != 0) stage_due_ = now_ + 2 * Patience();
  } else {
    for (mvccpb::Event& event : events) listing_->Hold(std::move(event));
  }
  CheckLimit();
}

// An event's header does not count: at etcd it can be ahead of a watch that is catching up. An
// event below earlier progress is applied all the same, because old releases of etcd reorder them.
void CacheCore::Apply(std::vector<mvccpb::Event> events) {
  const Revision known = loaded_->last_change;
  for (mvccpb::Event& event : events) {
    const Revision revision = event.kv().mod_revision();
    if (revision <= known) continue;
    if (revision != loaded_->last_change) out_->emplace_back(CacheChange{.revision = revision});
    loaded_->last_change = revision;
    loaded_->contents.Apply(event);
    std::get<CacheChange>(out_->back()).events.push_back(std::move(event));
  }
  Advance(loaded_->last_change);
}

void CacheCore::OnProgress(Revision revision) {
  Advance(revision);
  if (COPPICE_MUTANT(kCacheTrustsProgress) && range_due_ == kNever) FinishProof();
}

void CacheCore::Advance(Revision revision) {
  etcdserverpb::ResponseHeader& header = loaded_->header;
  header.set_revision(std::max(header.revision(), revision));
  if (proof_.revision != 0 && header.revision() >= proof_.revision) FinishProof();
}

// A request is repeated, because its answer can be too low, and etcd does not always send one.
void CacheCore::AskForProgress() {
  const Revision reached = loaded_->header.revision();
  if (reached >= progress_wanted_) {
    progress_wanted_ = std::max(floor_, proof_.revision);
    progress_requests_ = 0;
    progress_since_ = now_;
    progress_due_ = reached < progress_wanted_ ? now_ : kNever;
  }
  if (progress_due_ > now_) return;
  // A slow server must not get several requests for each proof.
  const Micros pause = Backoff(kProgressPauses, ++progress_requests_, rng_);
  progress_due_ = now_ + std::max(pause, 2 * round_trip_);
  out_->emplace_back(RequestProgress{});
}

// --- Lists and proofs.

CallOptions CacheCore::OptionsOf(ReadMode mode) const {
  return {.mode = mode, .in_session = false, .endpoint = endpoint_, .retry = false};
}

void CacheCore::SendNextRange() {
  range_due_ = kNever;
  SendRange send{.id = ++last_id_, .options = OptionsOf(ReadMode::kLinearizable)};
  send.options.timeout = Patience();
  if (stage_ == Stage::kListing) {
    send.request = listing_->NextPage();
  } else {
    proof_ = {.begun = now_, .min_revision = loaded_->header.revision()};
    if (COPPICE_MUTANT(kCacheTrustsProgress)) return out_->push_back(RequestProgress{});
    send.request.set_key(range_.key());
    send.request.set_count_only(true);
    send.options.mode = ReadMode::kBounded;
    send.options.max_staleness = max_age_ / kBoundShare;
    send.options.metadata.emplace_back("coppice-min-revision", std::to_string(proof_.min_revision));
  }
  range_id_ = send.id;
  out_->emplace_back(std::move(send));
}

void CacheCore::On(RangeEnded& ended) {
  if (ended.id != range_id_) return;
  range_id_ = 0;
  if (!ended.status.ok()) return OnRangeFailed(ended.status);
  range_failures_ = 0;
  const Status same = CheckCluster(ended.response.header(), proof_.min_revision);
  if (!same.ok()) return Fail(same);
  if (stage_ == Stage::kListing) return OnPage(std::move(ended.response));
  proof_.revision = ended.response.header().revision();
  round_trip_ = now_ - proof_.begun;
  progress_wanted_ = 0;  // The proof does not wait for the pauses of an earlier request.
  Advance(0);
}

void CacheCore::OnRangeFailed(const Status& status) {
  if (status.code() == StatusCode::kOutOfRange) {
    // A list's revision was compacted, or the cluster lacks the minimum revision of a proof.
    return Fail(stage_ == Stage::kListing ? status : ClusterReplaced(MessageOf(status)));
  }
  if (VoidsContents(status)) return Fail(status);
  error_ = status;
  range_due_ = now_ + Backoff(kRetryPauses, ++range_failures_, rng_);
  if (status.code() != StatusCode::kResourceExhausted) return;
  // The node is alive but overloaded, and a new stream would only add to that.
  stage_due_ = range_due_ + 2 * Patience();
  if (listing_) listing_->HalvePage();
}

void CacheCore::OnPage(etcdserverpb::RangeResponse page) {
  etcdserverpb::ResponseHeader header = page.header();
  if (listing_->Add(std::move(page)) && listing_->contents().bytes() <= options_.bytes_max) {
    header.set_revision(listing_->revision());
    FinishList(std::move(header));
  } else {
    range_due_ = now_;
    stage_due_ = now_ + 2 * Patience();
  }
  CheckLimit();
}

void CacheCore::FinishList(etcdserverpb::ResponseHeader header) {
  const Revision revision = header.revision();
  loaded_ = Loaded{std::move(listing_->contents()), std::move(header), revision, proof_.begun,
                   stream_history_};
  stage_ = Stage::kFollowing;
  ++lists_;
  unchecked_write_ = refused_ = false;
  out_->emplace_back(CacheChange{.revision = revision, .reloaded = true});
  Apply(std::move(listing_->held()));
  listing_.reset();
  AwaitNextProof();
}

void CacheCore::FinishProof() {
  loaded_->fresh_as_of = std::max(loaded_->fresh_as_of, proof_.begun - max_age_ / kBoundShare);
  proof_.revision = 0;
  failures_ = lists_begun_ = 0;
  AwaitNextProof();
}

// With the bound's fifth, this leaves at least a fifth of max_age for the next proof to complete.
void CacheCore::AwaitNextProof() {
  error_ = OkStatus();
  range_due_ = std::max(now_, proof_.begun + rng_.Between(max_age_ / 2, max_age_ * 3 / 5));
  stage_due_ = range_due_ + 2 * Patience();
}

// --- Failures.

Status CacheCore::CheckCluster(const etcdserverpb::ResponseHeader& header,
                               Revision min_revision) const {
  const std::uint64_t known = loaded_ ? loaded_->header.cluster_id() : stream_cluster_;
  if (header.cluster_id() != known) {
    return ClusterReplaced(fmt::format("its ID is {:x}, not {:x}", header.cluster_id(), known));
  }
  if (header.revision() >= min_revision) return OkStatus();
  return ClusterReplaced(
      fmt::format("it is at revision {}, and the cache at {}", header.revision(), min_revision));
}

void CacheCore::CheckLimit() {
  const std::size_t held = loaded_ ? loaded_->contents.bytes() : 0;
  if (std::max(held, listing_ ? listing_->bytes() : 0) <= options_.bytes_max) return;
  refused_ = true;
  error_ = MakeStatus(StatusCode::kResourceExhausted,
                      fmt::format("the prefix exceeds the cache's limit of {} bytes; raise "
                                  "bytes_max, or cache a longer prefix",
                                  options_.bytes_max));
  Empty();
  Pause(Backoff(kLimitPauses, lists_begun_, rng_));
}

void CacheCore::Fail(const Status& status) {
  error_ = status;
  const bool voids = VoidsContents(status);
  refused_ = voids && status.code() != StatusCode::kFailedPrecondition;
  if (voids) Empty();
  if (const std::size_t count = options_.endpoints; count > 1) {
    const std::size_t skipped = options_.prefer == Prefer::kInOrder ? 0 : rng_.Below(count - 1);
    endpoint_ = (endpoint_ + 1 + skipped) % count;
  }
  Pause(Backoff(refused_ ? kRefusalPauses : kRetryPauses, ++failures_, rng_) + ListDelay());
}

void CacheCore::Empty() {
  if (loaded_) out_->emplace_back(CacheChange{.reloaded = true});
  loaded_.reset();
}

void CacheCore::Pause(Micros pause) {
  out_->emplace_back(AbandonCalls{});
  stage_ = Stage::kPaused;
  stage_due_ = now_ + pause;
  stream_id_ = range_id_ = 0;
  range_due_ = progress_due_ = kNever;
  range_failures_ = 0;
  progress_wanted_ = 0;
  listing_.reset();
  proof_ = {};
}

// Spreads the lists of a fleet whose streams broke together. A first list does not wait.
Micros CacheCore::ListDelay() {
  if (lists_ + lists_begun_ == 0 || (loaded_ && !loaded_->history.empty())) return 0;
  return rng_.Between(0, Backoff(kListWindows, lists_begun_, rng_));
}

// What is slow at every endpoint must succeed somewhere.
Micros CacheCore::Patience() const {
  return options_.attempt_timeout << std::min<std::size_t>(failures_ / options_.endpoints / 2, 2);
}

}  // namespace coppice::client
