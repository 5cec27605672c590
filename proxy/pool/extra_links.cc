#include "proxy/pool/extra_links.h"

#include <algorithm>
#include <utility>

namespace coppice::proxy {
namespace {

constexpr std::size_t kExtraLinksMax = 15;  // per learner; one proxy loop cannot relay more
constexpr Micros kExtraUnusedMax = 60 * kSecond;
constexpr std::uint32_t kExtraFailuresMax = 8;
constexpr Micros kExtraDialPause = 10 * kSecond;  // after so many

// Loops that are not loaded tie, so light load stays on the first links and the others close.
std::pair<std::size_t, std::uint32_t> LoadOf(const links::Backend& link, std::uint32_t busy) {
  return {link.costly_outstanding(), busy < Backend::kLoadedPercent ? 0 : busy};
}

}  // namespace

links::Backend& ExtraLinks::Choose(const Dialer::Entry& main, const Backend& row) {
  if (row.voter() || row.state.loops < 2) return *main.backend;
  Learner& learner = learners_[main.connection];
  Extra* best = nullptr;
  auto least = LoadOf(*main.backend, row.state.busy);
  std::size_t reads = 1 + main.backend->costly_outstanding();
  for (Extra& extra : learner.extras) {
    reads += extra.backend->outstanding();
    if (!Usable(extra) || extra.backend->outstanding() >= extra.state->reads_max) continue;
    if (const auto load = LoadOf(*extra.backend, extra.state->busy); load < least) {
      least = load;
      best = &extra;
    }
  }
  learner.reads_max = std::max(learner.reads_max, reads);
  if (best == nullptr) return *main.backend;
  best->used_at = loop_.now();
  return *best->backend;
}

void ExtraLinks::ForEach(std::optional<std::uint64_t> main,
                         const std::function<void(links::Backend&)>& visit) const {
  for (const auto& [connection, learner] : learners_) {
    if (main && connection != *main) continue;
    for (const Extra& extra : learner.extras) visit(*extra.backend);
  }
}

bool ExtraLinks::Silent(const Extra& extra) const {
  const Time since = extra.state ? extra.backend->received_at() : extra.used_at;
  const Micros delay = extra.state && extra.state->idle ? replica::kIdleStatusDelay : 0;
  return loop_.now() - since > BackendTable::kSilenceMax + delay;
}

bool ExtraLinks::Usable(const Extra& extra) const {
  return !extra.failed && extra.state && extra.backend->accepting() && !Silent(extra);
}

void ExtraLinks::Tick(const Dialer& dialer, BackendTable& table) {
  for (auto it = learners_.begin(); it != learners_.end();) {
    Learner& learner = it->second;
    const std::optional<BackendId> id = dialer.FindConnection(it->first);
    for (const Extra& extra : learner.extras) {
      // If the whole learner is silent, the pool decides whether its reads have a better place.
      if (!Silent(extra) || extra.backend->outstanding() == 0 || (id && table[*id].silent))
        continue;
      owner_.OnLost(extra.backend->Withdraw([](const api::Replier&) { return true; }));
    }
    Prune(learner, /*orphaned=*/!id);
    if (id) Grow(learner, dialer.At(*id), table[*id]);
    it = !id && learner.extras.empty() ? learners_.erase(it) : std::next(it);
  }
}

void ExtraLinks::Prune(Learner& learner, bool orphaned) {
  learner.extras.remove_if([&](const Extra& extra) {
    const bool failed = extra.failed || (!extra.state && Silent(extra));
    const bool unused = orphaned || loop_.now() - extra.used_at > kExtraUnusedMax;
    if (extra.backend->outstanding() > 0 || !(failed || unused)) return false;
    if (extra.connection != 0) owner_.OnConnectionLost(extra.connection);
    learner.failures += failed ? 1 : 0;
    return true;
  });
  if (learner.failures < kExtraFailuresMax) return;
  learner.failures = 0;
  learner.paused_until = loop_.now() + kExtraDialPause;
}

// The connections double while all are loaded, but a link needs a loop and a read of its own.
void ExtraLinks::Grow(Learner& learner, const Dialer::Entry& main, Backend& row) {
  std::size_t reads = main.backend->costly_outstanding();
  bool dialing = false;
  row.other_loop_busy = 100;
  for (const Extra& extra : learner.extras) {
    reads += extra.backend->outstanding();
    dialing = dialing || !extra.state;
    if (Usable(extra)) row.other_loop_busy = std::min(row.other_loop_busy, extra.state->busy);
  }
  reads = std::max(reads, std::exchange(learner.reads_max, 0));
  const std::size_t wanted = std::min<std::size_t>(
      {2 * learner.extras.size() + 1, row.state.loops - 1, reads, kExtraLinksMax});
  if (dialing || !row.serves() || loop_.now() < learner.paused_until) return;
  if (learner.extras.size() >= wanted ||
      row.utilization(/*of_costly=*/true) < Backend::kLoadedPercent)
    return;
  learner.boot_nonce = main.backend->connection()->peer().boot_nonce;
  learner.main_loop = row.state.loop;
  while (learner.extras.size() < wanted) Dial(learner, main);
  row.other_loop_busy = 0;  // until the next tick, so a dial that hangs keeps no voter from helping
}

void ExtraLinks::Dial(Learner& learner, const Dialer::Entry& main) {
  links::Link::Options options;
  options.host = main.backend->host();
  options.port = main.backend->port();
  options.node_id = main.node.value();
  options.redial = false;
  links::Backend::Observer& observer = *this;
  Extra& extra = learner.extras.emplace_back();
  extra.used_at = loop_.now();
  extra.backend =
      std::make_unique<links::Backend>(loop_, transport_, std::move(options), observer, Rng(0));
  extra.backend->tag = main.connection;
  extra.backend->Start();
}

ExtraLinks::Extra& ExtraLinks::Find(const links::Backend& backend) {
  std::list<Extra>& extras = learners_.at(backend.tag).extras;
  return *std::find_if(extras.begin(), extras.end(),
                       [&](const Extra& extra) { return extra.backend.get() == &backend; });
}

// What the pool knows of the cluster, the history and the revision holds only for that process.
void ExtraLinks::OnUp(links::Backend& backend) {
  Extra& extra = Find(backend);
  extra.connection = backend.connection()->id();
  extra.failed = backend.connection()->peer().boot_nonce != learners_.at(backend.tag).boot_nonce;
}

void ExtraLinks::OnDown(links::Backend& backend, const Status& /*reason*/,
                        std::vector<links::Unanswered> left) {
  Find(backend).failed = true;
  owner_.OnLost(std::move(left));
}

void ExtraLinks::OnNotProposed(links::Backend& /*backend*/, links::Unanswered request) {
  request.replier->FailNotProposed(request.reason);
}

void ExtraLinks::OnFrame(links::Backend& backend, const io::Frame& frame) {
  Extra& extra = Find(backend);
  if (extra.failed) return;
  if (frame.type == io::FrameType::kAuthRules)
    return owner_.OnRules(extra.connection, frame.payload);
  replica::NodeState state;
  if (frame.type != io::FrameType::kNodeState || !replica::DecodeNodeState(frame.payload, state))
    return;
  if (!extra.state) {  // the learner assigns connections to its loops in rotation
    const Learner& learner = learners_.at(backend.tag);
    const auto same_loop = [&](const Extra& other) {
      return !other.failed && other.state && other.state->loop == state.loop;
    };
    extra.failed =
        state.loop == learner.main_loop || std::ranges::any_of(learner.extras, same_loop);
  }
  extra.state = std::move(state);
}

}  // namespace coppice::proxy
