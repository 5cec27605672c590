#include "test/sim/streams.h"

#include <string>
#include <utility>

#include "common/base/coding.h"
#include "test/sim/world.h"

namespace coppice::sim {
namespace {

constexpr std::string_view kProbedKeepAlive = "/etcdserverpb.Lease/LeaseKeepAlive";
constexpr std::string_view kProbedWatch = "/etcdserverpb.Watch/Watch";
constexpr std::string_view kProbedPaths[] = {kProbedKeepAlive, kProbedWatch,
                                             "/v3electionpb.Election/Observe"};

// Names a lease, key or election that no client uses.
std::string ProbeRequest(std::string_view path) {
  std::string request;
  if (path == kProbedKeepAlive) {
    PutIntField(request, 1, 1);
    return request;
  }
  PutBytesField(request, 1, "probe");
  if (path != kProbedWatch) return request;
  std::string create;
  PutBytesField(create, 1, request);
  return create;
}

LeaderSample SampleLeader(Machine& machine, const io::Loop& loop, bool keep_alive) {
  const Time now = machine.clock().Now();
  int index = 0;
  if (proxy::Proxy* const proxy = machine.proxy()) {
    while (&proxy->loop(index).loop() != &loop) ++index;
    const proxy::Pool& pool = proxy->loop(index).pool();
    const Time seen_at = pool.leader_seen_at();
    return {now, keep_alive ? pool.HasLeader() : pool.AnyMakesProgress(), seen_at,
            static_cast<std::uint64_t>(seen_at)};
  }
  node::StoreTier& tier = *machine.tier_of_store();
  while (&tier.io(index).loop() != &loop) ++index;
  // A pause may come between the core's turn and the one in which the loop hears of it.
  const node::Condition& at_core = tier.facts().condition;
  const node::Condition& at_loop = tier.io(index).node().state().facts()->condition;
  const bool stalled = !keep_alive && (at_core.stalled() || at_loop.stalled());
  const bool known = at_core.confirmed && at_loop.confirmed && !stalled;
  // A changing version restarts the time without a leader.
  if (keep_alive && !known && tier.io(index).forwarder().has_detour()) {
    return {now, false, now, static_cast<std::uint64_t>(now)};
  }
  if (machine.voter() != nullptr) return {now, known, now, tier.facts().leader_changes};
  const Time seen_at = stalled ? 0 : tier.core().gate().last_confirmed();
  return {now, known, seen_at, static_cast<std::uint64_t>(seen_at)};
}

}  // namespace

// Probe keeps one stream open, and opens another one elsewhere when it ends.
class Streams::Probe final : private CallEvents {
 public:
  Probe(ClientWorld& client, std::string_view path, Rng rng)
      : client_(client), path_(path), rng_(rng) {
    ActLater();
  }
  ~Probe() override { client_.Cancel(timer_); }

 private:
  void ActLater() {
    timer_ = client_.After(rng_.Between(10 * kMillisecond, kSecond), [this] {
      Act();
      ActLater();
    });
  }
  void Act() {
    if (call_ != nullptr && path_ != kProbedKeepAlive) return;
    if (call_ == nullptr) {
      CallOptions options;
      options.path = path_;
      options.has_leader = rng_.Chance(0.8);
      const auto endpoint = static_cast<int>(rng_.Below(client_.endpoints().size()));
      call_ = client_.Open(endpoint, options, *this);
    }
    call_->Send(ProbeRequest(path_));
  }
  void OnMessage(std::string_view /*message*/) override {}
  void OnEnd(const CallEnd& /*end*/) override { call_.reset(); }

  ClientWorld& client_;
  const std::string_view path_;
  Rng rng_;
  ClientWorld::TimerId timer_ = 0;
  std::unique_ptr<Call> call_;
};

Streams::Streams(World& world, Fabric& fabric, ClientWorld& client)
    : world_(world), fabric_(fabric) {
  fabric_.streams = this;
  checker_.on_violation = [&world](std::string what) {
    world.Violated("Streams", std::move(what));
  };
  checker_.on_covered = [&world](const char* line) { world.coverage().Add(line); };
  for (int i = 0; i < world.plan().stream_probes; ++i) {
    for (const std::string_view path : kProbedPaths) {
      const Rng rng(fabric.seed, 0x57ea0000 + probes_.size());
      probes_.push_back(std::make_unique<Probe>(client, path, rng));
    }
  }
}

Streams::~Streams() {
  fabric_.streams = nullptr;
}

LifetimeChecker::Id Streams::Opened(LoopSlot& slot, std::string_view path, bool require_leader) {
  std::size_t index = 0;
  while (world_.machine(index).process() != &slot.process()) ++index;
  Machine& machine = world_.machine(index);
  LifetimeChecker::Stream stream;
  stream.name = path;
  stream.process = machine.name();
  stream.require_leader = require_leader;
  stream.paired = path == kProbedKeepAlive;
  // Learners and proxies assume the default.
  if (machine.role() == NodeRole::kVoter) stream.election_timeout = world_.plan().election_timeout;
  stream.sample = [&machine, &loop = slot.loop(), keep_alive = stream.paired] {
    return SampleLeader(machine, loop, keep_alive);
  };
  return checker_.Opened(std::move(stream));
}

}  // namespace coppice::sim
