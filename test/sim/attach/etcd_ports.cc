#include "test/sim/attach/etcd_ports.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <utility>

#include "common/api/methods.h"
#include "common/base/coding.h"
#include "etcd/rpc.pb.h"
#include "test/sim/machine.h"

namespace coppice::sim {
namespace {

// The fields of a packet, which is one call, cancellation or reply.
enum PacketField : std::uint32_t {
  kCallId = 1,
  kCallKind,
  kCallMethod,
  kPayload,
  kCode,
  kMore,
  kCallToken
};

class SnapshotInMemory final : public attach::SnapshotFile {
 public:
  explicit SnapshotInMemory(std::string bytes) : bytes_(std::move(bytes)) {}
  std::string_view bytes() const override { return bytes_; }

 private:
  const std::string bytes_;
};

void AddEvent(const mvcc::testing::Kv& kv, etcdserverpb::WatchResponse& response) {
  mvccpb::Event& event = *response.add_events();
  if (kv.version == 0) event.set_type(mvccpb::Event::DELETE);
  event.mutable_kv()->ParseFromString(mvcc::testing::EncodeKv(kv));
}

}  // namespace

// The voter's end of a connection.
class EtcdPorts::Dialed final : public attach::Link, private SocketHandler {
 public:
  Dialed(EtcdPorts& ports, LoopSlot& slot, HostId to, Sink sink)
      : ports_(ports),
        slot_(slot),
        sink_(std::move(sink)),
        flow_(network().Dial(slot.process().host_id(), to, kClientPort, *this)) {}
  ~Dialed() override { network().Close(flow_, *this, slot_.process().Depart()); }

  void Start(attach::Call call) override {
    if (lost_) return Fail(call.id);
    std::string packet;
    PutIntField(packet, kCallId, call.id);
    PutIntField(packet, kCallKind, static_cast<std::uint64_t>(call.kind));
    PutIntField(packet, kCallMethod, static_cast<std::uint64_t>(call.method));
    PutBytesField(packet, kPayload, call.request);
    PutBytesField(packet, kCallToken, call.token);
    PutIntField(packet, kMore, 1);
    Send(std::move(packet));
    calls_.emplace(call.id, std::move(call));
  }
  void Cancel(attach::CallId id) override {
    std::string packet;
    PutIntField(packet, kCallId, id);
    if (calls_.erase(id) > 0) Send(std::move(packet));
  }

 private:
  Network& network() { return ports_.fabric_.network; }
  void Send(std::string packet) {
    if (!connected_) return waiting_.push_back(std::move(packet));
    if (slot_.process().dead()) return;
    network().Send(flow_, *this, std::move(packet), slot_.process().Depart());
  }
  void InTurn(LoopSlot::Task task) {
    slot_.Deliver([alive = std::weak_ptr(alive_), task = std::move(task)]() mutable {
      if (!alive.expired()) task();
    });
  }
  void Fail(attach::CallId id) {
    sink_({.id = id, .status = MakeStatus(StatusCode::kUnavailable, "connection lost")});
  }

  void OnConnected() override {
    InTurn([this] {
      connected_ = true;
      for (std::string& packet : std::exchange(waiting_, {})) Send(std::move(packet));
    });
  }
  void OnRefused() override { OnClosed(); }
  void OnClosed() override {
    InTurn([this] {
      lost_ = true;
      for (const auto& [id, call] : std::exchange(calls_, {})) Fail(id);
    });
  }
  void OnBytes(std::string bytes) override {
    InTurn([this, packet = std::move(bytes)] { Take(packet); });
  }

  void Take(std::string_view packet) {
    const auto at = calls_.find(VarintFieldOf(packet, kCallId));
    if (at == calls_.end()) return;
    const attach::Call& call = at->second;
    const std::string_view payload = BytesFieldOf(packet, kPayload);
    attach::Reply reply{.id = call.id, .last = VarintFieldOf(packet, kMore) == 0};
    if (const auto code = VarintFieldOf(packet, kCode); code != 0) {
      reply.status = MakeStatus(static_cast<StatusCode>(code), payload);
    } else if (call.kind != attach::Call::Kind::kDownload) {
      reply.message = payload;
    } else if (reply.last) {
      reply.file = std::make_shared<SnapshotInMemory>(std::string(payload));
    } else {
      reply.downloaded = 1;
    }
    const bool renews = call.method == api::Method::kLeaseKeepAlive;
    if (renews) ports_.history_.Relayed(static_cast<std::int64_t>(VarintFieldOf(call.request, 1)));
    const api::MethodInfo* const method = api::FindMethod(call.method);
    if (renews || (method != nullptr && method->writes)) {
      ports_.history_.Answered(
          static_cast<Revision>(VarintFieldOf(BytesFieldOf(reply.message, 1), 3)));
    }
    if (reply.last) calls_.erase(at);
    sink_(std::move(reply));
  }

  EtcdPorts& ports_;
  LoopSlot& slot_;
  const Sink sink_;
  const std::uint64_t flow_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>();
  bool connected_ = false;
  bool lost_ = false;
  std::vector<std::string> waiting_;  // for the connection
  std::map<attach::CallId, attach::Call> calls_;
};

// The member's end.
class EtcdPorts::Accepted final : public SocketHandler {
 public:
  Accepted(EtcdPorts& ports, std::size_t member, std::uint64_t flow)
      : ports_(ports), etcd_(ports.etcd_), rng_(ports.rng_), member_(member), flow_(flow) {}

  void Forget() { forgotten_ = true; }
  // Sees to it that the watches get what is new.
  void Wake(Micros delay) {
    if (watches_.empty() || std::exchange(woken_, true)) return;
    Later(std::max(delay, ports_.trouble.watches_wait_until - now()), [this] {
      woken_ = false;
      for (auto at = watches_.begin(); at != watches_.end();) {
        at = Feed(at->first, at->second) ? std::next(at) : watches_.erase(at);
      }
    });
  }

 private:
  Time now() const { return ports_.fabric_.scheduler.now(); }
  void Later(Micros delay, Scheduler::Task task) {
    ports_.fabric_.scheduler.After(delay, [this, task = std::move(task)]() mutable {
      if (!forgotten_) task();
    });
  }
  Micros Delay() {
    const bool slow = now() < ports_.trouble.slow_until && rng_.Chance(0.3);
    return ports_.trouble.slowness + rng_.Between(0, slow ? 2 * kSecond : ports_.trouble.delay_max);
  }
  void Send(attach::CallId id, const StatusOr<std::string>& answer, bool more) {
    std::string packet;
    PutIntField(packet, kCallId, id);
    PutIntField(packet, kCode, static_cast<std::uint64_t>(answer.status().code()));
    PutBytesField(packet, kPayload, answer.ok() ? *answer : MessageOf(answer.status()));
    PutIntField(packet, kMore, more ? 1 : 0);
    ports_.fabric_.network.Send(flow_, *this, std::move(packet), now());
  }

  void OnClosed() override {
    closed_ = true;
    watches_.clear();
  }
  void OnBytes(std::string packet) override {
    attach::Call call{.id = VarintFieldOf(packet, kCallId),
                      .kind = static_cast<attach::Call::Kind>(VarintFieldOf(packet, kCallKind)),
                      .method = static_cast<api::Method>(VarintFieldOf(packet, kCallMethod)),
                      .request = std::string(BytesFieldOf(packet, kPayload))};
    if (VarintFieldOf(packet, kMore) == 0) return static_cast<void>(watches_.erase(call.id));
    const Status allowed = etcd_.CheckToken(call.method, BytesFieldOf(packet, kCallToken));
    if (!allowed.ok()) return Send(call.id, allowed, false);
    ports_.on_call(call);
    if (call.method == api::Method::kWatch) return Watch(call);
    Later(Delay(), [this, call = std::move(call)] { Serve(call); });
  }

  void Serve(const attach::Call& call) {
    const bool renews = call.method == api::Method::kLeaseKeepAlive;
    if (renews && etcd_.IsOverdue(static_cast<std::int64_t>(VarintFieldOf(call.request, 1)))) {
      if (!closed_) Later(100 * kMillisecond, [this, call] { Serve(call); });
      return;
    }
    StatusOr<std::string> answer = etcd_.Answer(member_, call.method, call.request);
    Micros delay = Delay();
    if (renews && rng_.Chance(ports_.trouble.slow_renewals)) delay = rng_.Between(0, 4 * kSecond);
    if (call.kind == attach::Call::Kind::kDownload) {
      Send(call.id, std::string(), true);
      delay += rng_.Between(0, 300 * kMillisecond);
    }
    if (std::FILE* const text = ports_.fabric_.trace.text) {
      const api::MethodInfo* const method = api::FindMethod(call.method);
      fmt::print(text, "{:.6f} etcd #{} {} at revision {}, answered in {} us: {}\n",
                 static_cast<double>(now()) / kSecond, flow_, method != nullptr ? method->name : "",
                 etcd_.model().revision(), delay, answer.status().ToString());
    }
    Later(delay, [this, id = call.id, answer = std::move(answer)] { Send(id, answer, false); });
  }

  void Watch(const attach::Call& call) {
    etcdserverpb::WatchRequest request;
    request.ParseFromString(call.request);
    const Revision start = request.create_request().start_revision();
    watches_[call.id] = start != 0 ? start : etcd_.AppliedAt(member_).revision + 1;
    etcdserverpb::WatchResponse response;
    response.set_created(true);
    Send(call.id, etcd_.Header(member_) + response.SerializeAsString(), true);
    Wake(rng_.Between(0, start != 0 ? 100 * kMillisecond : 0));
  }

  // Sends whole revisions from `next` on. False if the watch has ended.
  bool Feed(attach::CallId id, Revision& next) {
    const ModelEtcd::Applied applied = etcd_.AppliedAt(member_);
    etcdserverpb::WatchResponse response;
    if (next < applied.compacted && !ports_.trouble.synced) {
      response.set_canceled(true);
      response.set_compact_revision(applied.compacted);
      ports_.fabric_.coverage.Add("etcd-watches-compacted");
    } else {
      const Revision last = std::min(applied.revision, next + rng_.Between(0, 100));
      for (next = std::max<Revision>(next, 2); next <= last; ++next) {
        if (std::exchange(ports_.trouble.skip_revision, false)) {
          ports_.fabric_.coverage.Add("etcd-revisions-skipped");
          continue;
        }
        for (const auto& change : etcd_.model().At(next)) AddEvent(change.kv, response);
      }
      if (next <= etcd_.model().revision()) Wake(5 * kMillisecond);
      if (response.events().empty()) return true;
    }
    Send(id, etcd_.Header(member_) + response.SerializeAsString(), true);
    return !response.canceled();
  }

  EtcdPorts& ports_;
  ModelEtcd& etcd_;
  Rng& rng_;
  const std::size_t member_;
  const std::uint64_t flow_;
  std::map<attach::CallId, Revision> watches_;  // the next revision of each
  bool woken_ = false;
  bool closed_ = false;
  bool forgotten_ = false;
};

EtcdPorts::EtcdPorts(Fabric& fabric, ModelEtcd& etcd, TrueHistory& history)
    : fabric_(fabric), etcd_(etcd), history_(history), rng_(fabric.seed, 0xe7cd0001) {
  for (std::size_t member = 0; member < etcd.members(); ++member) {
    hosts_.push_back(fabric.network.AddHost());
    fabric.network.Listen(hosts_.back(), kClientPort, [this, member](std::uint64_t flow) {
      return &accepted_.emplace_back(*this, member, flow);
    });
  }
  etcd.on_revision = [this] {
    for (Accepted& accepted : accepted_) accepted.Wake(rng_.Between(0, trouble.delay_max));
  };
}

EtcdPorts::~EtcdPorts() = default;

std::unique_ptr<attach::Link> EtcdPorts::Connect(LoopSlot& slot, std::size_t member,
                                                 attach::Link::Sink sink) {
  return std::make_unique<Dialed>(*this, slot, hosts_[member], std::move(sink));
}

void EtcdPorts::Reset(bool restart) {
  fabric_.network.Reset([this](HostId /*from*/, HostId to, std::uint64_t /*flow*/) {
    return std::ranges::count(hosts_, to) > 0;
  });
  if (!restart) return;
  for (Accepted& accepted : accepted_) accepted.Forget();
}

}  // namespace coppice::sim
