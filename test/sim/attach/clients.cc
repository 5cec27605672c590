#include "test/sim/attach/clients.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/api/wire/parse.h"
#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::sim {
namespace {

constexpr int kAttachHolders = 4;  // of leases

// In the order of OpKind.
constexpr api::Method kKeyMethods[] = {api::Method::kRange, api::Method::kPut,
                                       api::Method::kDeleteRange, api::Method::kTxn,
                                       api::Method::kCompact};

Revision RevisionIn(std::string_view response) {
  return static_cast<Revision>(VarintFieldOf(BytesFieldOf(response, 1), 3));
}

std::string_view BodyIn(std::string_view response) {
  return response.substr(std::min(response.size(), 2 + BytesFieldOf(response, 1).size()));
}

std::string Numbers(std::int64_t first, std::int64_t second = 0) {
  std::string out;
  PutIntField(out, 1, static_cast<std::uint64_t>(first));
  PutIntField(out, 2, static_cast<std::uint64_t>(second));
  return out;
}

std::string LeasedPut(std::int64_t lease) {
  etcdserverpb::PutRequest put;
  put.set_key(fmt::format("leased/{}", lease));
  put.set_lease(lease);
  return put.SerializeAsString();
}

// RequestDraw also makes transactions that are refused at the edge.
bool IsValidKeyRequest(const OpRecord& op) {
  mvcc::TxnOp txn;
  return op.kind == OpKind::kTxn ? api::ParseTxn(op.request, {}, txn).ok()
                                 : op.kind <= OpKind::kCompact;
}

// The response to a range or read-only transaction at a revision, without its header.
std::string TrueAnswer(const mvcc::testing::Model& model, const OpRecord& read, Revision revision) {
  if (read.kind == OpKind::kTxn) {
    const mvcc::Command txn = CommandOf(api::Method::kTxn, read.request);
    return BodyOf({.value = model.ReadTxnAt(std::get<mvcc::TxnOp>(txn), revision)});
  }
  api::ParsedRange range;
  api::ParseRange(read.request, range).IgnoreError();
  const mvcc::testing::Model::Answer answer = model.RangeAt(range.op, revision);
  std::string out;
  for (const Kv& kv : answer.kvs) PutBytesField(out, 2, mvcc::testing::EncodeKv(kv));
  PutIntField(out, 3, answer.more ? 1 : 0);
  PutIntField(out, 4, static_cast<std::uint64_t>(answer.count));
  return out;
}

}  // namespace

bool EndsLogin(const Status& status) {
  return status == api::ToStatus(api::EtcdError::kInvalidAuthToken) ||
         status == api::ToStatus(api::EtcdError::kAuthOldRevision);
}

struct AttachClients::Pending final : CallEvents {
  Pending(AttachClients& clients, Done on_end) : owner(clients), done(std::move(on_end)) {}
  void OnMessage(std::string_view message) override { response = message; }
  void OnEnd(const CallEnd& end) override {
    owner.succeeded_ += end.status.ok() ? 1 : 0;
    if (EndsLogin(end.status) && token == owner.token_) owner.token_.clear();
    done(end.status, response);
    owner.pending_.remove_if([this](const Pending& each) { return &each == this; });
  }

  AttachClients& owner;
  const Done done;
  std::string token;
  std::string response;
  std::unique_ptr<Call> call;
};

// Watches the keys from `begin` on, and resumes at another node when its stream ends.
struct AttachClients::Watcher final : CallEvents {
  Watcher(AttachClients& clients, std::string from_key, Revision start)
      : owner(clients), history(clients.history_), begin(std::move(from_key)), next(start) {}

  void Open() {
    opened_at = owner.now();
    endpoint = owner.AnyEndpoint();
    etcdserverpb::WatchRequest request;
    request.mutable_create_request()->set_key(begin);
    request.mutable_create_request()->set_range_end(std::string(1, '\0'));
    request.mutable_create_request()->set_start_revision(next);
    request.mutable_create_request()->set_progress_notify(true);
    CallOptions options;
    options.path = api::FindMethod(api::Method::kWatch)->path;
    options.token = owner.token_;
    call = owner.world_.Open(endpoint, options, *this);
    call->Send(request.SerializeAsString());
  }
  void Reopen() {
    call.reset();
    owner.world_.After(owner.rng_.Between(0, 500 * kMillisecond), [this] { Open(); });
  }
  void OnEnd(const CallEnd& end) override {
    // A watch that was open before all was well must also last.
    owner.Failed("a watch", created ? owner.now() : opened_at, end.status);
    created = false;
    Reopen();
  }

  void OnMessage(std::string_view message) override {
    etcdserverpb::WatchResponse response;
    response.ParseFromArray(message.data(), static_cast<int>(message.size()));
    const Revision header = response.header().revision();
    if (response.canceled()) return Canceled(response.compact_revision());
    if (header > history.WatchHeaderMax(response.created() && next != 0)) {
      return Fail("U5", header, "is a future revision");
    }
    if (response.created()) {
      created = true;
      mode_at_creation = history.mode();
      if (next != 0) return;
      if (header < history.RevisionAt(opened_at)) Fail("L1", header, "is a stale start");
      next = header + 1;
      return;
    }
    std::vector<Kv> events;
    for (const mvccpb::Event& event : response.events()) {
      events.push_back(mvcc::testing::ParseKv(event.kv().SerializeAsString()));
    }
    const Revision last = events.empty() ? header : events.back().mod;
    if (last > header || events != Expected(last)) return Fail("W4", last, "has other events");
    next = std::max(next, last + 1);
    if (history.mode() == mvcc::AttachMode::kOwn &&
        std::exchange(mode_at_creation, history.mode()) != history.mode()) {
      owner.fabric_.coverage.Add("watches-across-a-cutover");
    }
  }

  void Canceled(Revision compacted) {
    if (compacted == 0) return OnEnd({MakeStatus(StatusCode::kUnavailable, "canceled"), {}});
    if (compacted > history.model().compact_revision() || compacted <= next) {
      Fail("W9", compacted, "is no reason to cancel");
    }
    owner.fabric_.coverage.Add("attached-watches-compacted");
    next = owner.rng_.Chance(0.5) ? 0 : compacted;
    created = false;
    Reopen();
  }

  std::vector<Kv> Expected(Revision last) const {
    std::vector<Kv> events;
    for (Revision revision = std::max<Revision>(next, 2); revision <= last; ++revision) {
      for (const auto& change : history.model().At(revision)) {
        if (change.kv.key >= begin) events.push_back(change.kv);
      }
    }
    return events;
  }

  void Fail(const char* property, Revision revision, std::string_view what) {
    const std::string& name = owner.world_.endpoints()[static_cast<std::size_t>(endpoint)].name;
    history.Violated(property, fmt::format("a watch at {} expects revision {}, and {} {}", name,
                                           next, revision, what));
  }

  AttachClients& owner;
  TrueHistory& history;
  const std::string begin;
  Revision next;  // 0: it is to start from now
  int endpoint = 0;
  Time opened_at = 0;
  bool created = false;
  mvcc::AttachMode mode_at_creation{};
  std::unique_ptr<Call> call;
};

AttachClients::AttachClients(Fabric& fabric, ClientWorld& world, ModelEtcd& etcd,
                             TrueHistory& history)
    : fabric_(fabric),
      world_(world),
      etcd_(etcd),
      history_(history),
      rng_(world.rng()),
      draw_(Rng(fabric.seed, 0xa77ac0 + 16 * static_cast<std::uint64_t>(world.index())),
            world.index()) {}

AttachClients::~AttachClients() = default;

void AttachClients::LogIn() {
  const auto again = [this] { world_.After(100 * kMillisecond, [this] { LogIn(); }); };
  if (!token_.empty() || history_.mode(other_cluster()) == mvcc::AttachMode::kOwn) return again();
  Ask(AnyEndpoint(), api::Method::kAuthenticate, LoginRequest("root", kFirstPassword),
      [this, again](const Status& status, std::string_view response) {
        if (status.ok()) token_ = BytesFieldOf(response, 2);
        again();
      });
}

void AttachClients::Start(Micros pause) {
  if (etcd_.rules().enabled) LogIn();
  Every(pause, [this] { Request(); });
  Every(2 * pause, [this] { WriteDirectly(direct_ ? 1 : 0); });
  Every(rng_.Between(1, 8) * kSecond, [this] {
    const Revision revision = etcd_.model().revision() - rng_.Between(0, 30);
    if (revision <= 0 || world_.index() == TrueHistory::kRival) return;
    etcd_.Answer(0, api::Method::kCompact, Numbers(revision)).IgnoreError();
  });
  for (int i = 0; i < kAttachHolders; ++i) Grant();
  watchers_.emplace_back(*this, std::string(1, '\0'), 1).Open();
  watchers_.emplace_back(*this, std::string(1, '\0'), 0).Open();
  watchers_.emplace_back(*this, "k/5", 0).Open();
}

void AttachClients::Every(Micros pause, std::function<void()> act) {
  world_.After(rng_.Between(0, 2 * pause), [this, pause, act = std::move(act)] {
    if (stopped_) return;
    act();
    Every(pause, act);
  });
}

void AttachClients::WriteDirectly(std::int64_t count) {
  const auto write = [this](api::Method method, const std::string& request) {
    etcd_.Answer(rng_.Below(etcd_.members()), method, request).IgnoreError();
  };
  while (count > 0) {
    const OpRecord op = draw_.Draw({.highest = etcd_.model().revision()}).record;
    if (!op.mutation || !IsValidKeyRequest(op)) continue;
    --count;
    write(kKeyMethods[static_cast<int>(op.kind)], op.request);
    if (!rng_.Chance(0.03)) continue;
    write(api::Method::kLeaseGrant, Numbers(rng_.Between(1, 4), ++last_lease_));
    write(api::Method::kPut, LeasedPut(last_lease_));
  }
}

void AttachClients::Ask(int endpoint, api::Method method, std::string request, Done done,
                        CallOptions options) {
  options.path = api::FindMethod(method)->path;
  options.timeout = (patient ? 30 : 5) * kSecond;
  if (options.token.empty() && method != api::Method::kAuthenticate) options.token = token_;
  Pending& pending = pending_.emplace_back(*this, std::move(done));
  pending.token = options.token;
  pending.call = world_.Open(endpoint, options, pending);
  pending.call->Send(std::move(request));
  pending.call->HalfClose();
}

void AttachClients::Request() {
  Drawn drawn = rng_.Chance(0.3) ? draw_.DrawRead(known()) : draw_.Draw(known());
  if (!IsValidKeyRequest(drawn.record)) return;
  const api::Method method = kKeyMethods[static_cast<int>(drawn.record.kind)];
  if (drawn.record.mutation) return Write(method, drawn.record.request);
  Read(method, std::move(drawn));
}

void AttachClients::Write(api::Method method, const std::string& request, Done done) {
  Ask(AnyEndpoint(), method, request,
      [=, this, sent = now()](const Status& status, std::string_view response) {
        if (status.ok()) {
          history_.Acknowledged(CommandOf(method, request), RevisionIn(response), BodyIn(response));
        } else {
          Failed("a write", sent, status);
        }
        if (done) done(status, response);
      });
}

void AttachClients::Read(api::Method method, Drawn drawn) {
  drawn.options.min_revision.clear();
  if (!may_require_leader) drawn.options.has_leader = false;
  OpRecord& read = drawn.record;
  const int endpoint = AnyEndpoint();
  read.endpoint = world_.endpoints()[static_cast<std::size_t>(endpoint)].name;
  read.invoke = now();
  const Revision compacted = history_.model().compact_revision();
  Ask(
      endpoint, method, read.request,
      [this, read, compacted](const Status& status, std::string_view response) {
        CheckRead(read, compacted, status, response);
      },
      drawn.options);
}

// `compacted`: the compaction revision when the read was sent.
void AttachClients::CheckRead(const OpRecord& read, Revision compacted, const Status& status,
                              std::string_view response) {
  const bool linearizable = read.consistency.mode == ReadMode::kLinearizable;
  const Revision revision = RevisionIn(response);
  const auto asked =
      static_cast<Revision>(read.kind == OpKind::kRange ? VarintFieldOf(read.request, 4) : 0);
  Revision floor = 0;
  Time as_of = 0;
  if (linearizable || read.consistency.max_staleness) {
    as_of =
        read.invoke - read.consistency.max_staleness.value_or(0) * 100 / (100 - TrueHistory::kSkew);
    floor = history_.RevisionAt(as_of);
  }
  const auto fail = [&](const char* property, std::string_view what) {
    history_.Violated(
        property, fmt::format("a read of revision {}, sent to {} {} us ago, must see {}: {}", asked,
                              read.endpoint, now() - read.invoke, floor, what));
  };
  if (status == api::ToStatus(mvcc::Error::kCompacted)) {
    if (asked == 0 || asked >= history_.model().compact_revision()) fail("S2", "not compacted");
  } else if (status == api::ToStatus(mvcc::Error::kFutureRevision)) {
    if (asked <= floor) fail("B3", "not in the future");
  } else if (!status.ok()) {
    if (linearizable) Failed("a read", read.invoke, status);
  } else if (as_of > history_.restored_at()) {
    fail("diverged", "it was served although etcd had been restored");
  } else if (revision < floor) {
    fail(linearizable ? "L1" : "B1", fmt::format("it saw {}", revision));
  } else if (std::max(revision, asked) > history_.model().revision()) {
    fail("U5", fmt::format("it saw {}, which does not exist", revision));
  } else if (linearizable && asked != 0 && asked < compacted) {
    fail("S2", "that was compacted");
  } else if (BodyIn(response) != TrueAnswer(history_.model(), read, revision)) {
    fail("U1", fmt::format("it did not get the state at {}", revision));
  } else if (linearizable) {
    read_at_ = read.invoke;
  }
}

void AttachClients::Failed(std::string_view what, Time sent, const Status& status) {
  using enum mvcc::Error;
  for (const mvcc::Error refusal : {kCompacted, kFutureRevision, kKeyNotFound, kLeaseNotFound}) {
    if (status == api::ToStatus(refusal)) return;
  }
  const bool fenced = status == api::ToStatus(kCorrupt) || status == api::ToStatus(kNoSpace);
  if (fenced && history_.state(other_cluster()).attempts > 0) return;
  if (!fenced && sent < healthy_since_) return;
  history_.Violated(fenced ? "held" : "live", fmt::format("{} of {} us ago failed: {}", what,
                                                          now() - sent, status.ToString()));
}

void AttachClients::Grant() {
  world_.After(rng_.Between(0, 500 * kMillisecond), [this] {
    if (stopped_) return;
    const std::int64_t lease = ++last_lease_;
    Write(api::Method::kLeaseGrant, Numbers(rng_.Between(3, 4), lease),
          [this, lease, sent = now()](const Status& status, std::string_view response) {
            if (!status.ok()) return Grant();
            history_.Renewed(lease, sent, static_cast<std::int64_t>(VarintFieldOf(response, 3)));
            if (rng_.Chance(0.8)) Write(api::Method::kPut, LeasedPut(lease));
            Renew(lease);
          });
  });
}

// Renews the lease some times, and then revokes or abandons it.
void AttachClients::Renew(std::int64_t lease) {
  world_.After(rng_.Between(0, kSecond), [this, lease] {
    if (stopped_ || rng_.Chance(0.25)) {
      if (rng_.Chance(0.2)) Write(api::Method::kLeaseRevoke, Numbers(lease));
      return Grant();
    }
    Ask(AnyEndpoint(), api::Method::kLeaseKeepAlive, Numbers(lease),
        [this, lease, sent = now()](const Status& status, std::string_view response) {
          if (!status.ok()) Failed("a keep-alive", sent, status);
          if (!status.ok() || response.empty()) return Renew(lease);
          const auto ttl = static_cast<std::int64_t>(VarintFieldOf(response, 3));
          if (sent > history_.taken_over_at() &&
              history_.mode(other_cluster()) == mvcc::AttachMode::kOwn) {
            history_.Violated("rival",
                              "a keep-alive was answered after the other cluster's cutover");
          }
          renewed_at_ = sent;
          history_.Renewed(lease, sent, ttl);
          return ttl > 0 ? Renew(lease) : Grant();
        });
  });
}

std::string AttachClients::Unsettled() const {
  if (!pending_.empty()) return "a request is pending";
  for (const Watcher& watcher : watchers_) {
    if (history_.restored_at() != kNever) {
      if (watcher.created) return "a watch is open in a cluster that has diverged";
    } else if (watcher.next == 0 || !watcher.Expected(history_.model().revision()).empty()) {
      return fmt::format("a watch waits for revision {}", watcher.next);
    }
  }
  return "";
}

}  // namespace coppice::sim
