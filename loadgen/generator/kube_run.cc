#include "loadgen/generator/kube_run.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/rpc/client.h"
#include "etcd/rpc.pb.h"
#include "loadgen/generator/control.h"
#include "loadgen/generator/cpu.h"
#include "loadgen/generator/login.h"
#include "loadgen/generator/read_modes.h"

namespace coppice::loadgen {
namespace {

namespace pb = etcdserverpb;
using rpc::ClientConnection;

constexpr std::size_t kNamespaces = 50;
constexpr int kPage = 500;
constexpr int kKeysOfALease = 1000;
constexpr Revision kKept = 20'000;  // revisions
constexpr Micros kProgressEvery = 100 * kMillisecond;
constexpr Micros kKubeCatchUpMax = 10 * kSecond;
// kube_survey.cc lists the ranges that have none of this file's keys.
constexpr char kRoot[] = "/registry/pods/";
constexpr char kRootEnd[] = "/registry/pods0";
constexpr char kCompactKey[] = "compact_rev_key";

enum SeriesIndex : std::size_t { kEvent = 0, kGet = 1, kUpdate = 6, kList = 7 };

// One call after the other; what its answer means is with the call.
class Caller final : public ClientConnection::Observer {
 public:
  using Answer = std::function<void(std::string_view message)>;
  using Failure = std::function<void(const Status&)>;
  Caller(ClientConnection& connection, Failure failure)
      : connection_(connection), failure_(std::move(failure)) {}

  template <typename Reply>
  void Call(ClientConnection::Template method, const google::protobuf::MessageLite& request,
            std::function<void(const Reply&)> next) {
    answer_ = [this, next = std::move(next)](std::string_view message) {
      Reply reply;
      if (!reply.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
        return failure_(MakeStatus(StatusCode::kDataLoss, "a malformed answer"));
      }
      next_ = [next, reply = std::move(reply)] { next(reply); };
    };
    served_ = {};
    connection_.Unary(method, request.SerializeAsString(), 0, *this);
  }

  void OnMessage(std::uint64_t, std::string_view message) override { answer_(message); }
  void OnTrailer(std::uint64_t, std::string_view name, std::string_view value) override {
    served_.OnTrailer(name, value);
  }
  void OnFinish(std::uint64_t, const Status& status) override {
    if (!status.ok()) return failure_(status);
    if (Judge(ReadMode::kLinearizable, served_) == Verdict::kWrong) {
      return failure_(
          MakeStatus(StatusCode::kDataLoss, WrongConsistency(ReadMode::kLinearizable, served_)));
    }
    if (next_) std::exchange(next_, nullptr)();
  }

  bool confirmed() const { return served_.mode.has_value(); }  // the last call's consistency

 private:
  ClientConnection& connection_;
  ServedAs served_;
  Failure failure_;
  Answer answer_;
  std::function<void()> next_;
};

// One watched namespace: counts what comes, in order.
struct Watched final : ClientConnection::Observer {
  std::function<void(const Status&)> failure;
  Revision last = 0;    // of an event
  Revision header = 0;  // all up to it has come
  std::uint64_t events = 0;
  std::uint64_t disorder = 0;
  std::uint64_t expected = 0;
  ClientConnection::CallHandle call = -1;

  void OnMessage(std::uint64_t, std::string_view message) override {
    pb::WatchResponse response;
    if (!response.ParseFromArray(message.data(), static_cast<int>(message.size())) ||
        response.canceled()) {
      return failure(
          MakeStatus(StatusCode::kDataLoss, "a watch ends: " + response.cancel_reason()));
    }
    for (const auto& event : response.events()) {
      disorder += event.kv().mod_revision() < last;
      last = event.kv().mod_revision();
      ++events;
    }
    header = std::max<Revision>(header, response.header().revision());
  }
  void OnFinish(std::uint64_t, const Status& status) override { failure(status); }
};

class KubeRun {
 public:
  explicit KubeRun(const Options& options)
      : options_(options),
        loop_("loadgen"),
        meter_(options.cpu_of),
        rng_(options.seed, 2),
        known_(options.keys) {}

  StatusOr<RunResult> Execute() {
    for (int i = 0; i < options_.connections; ++i) {
      auto& connection = connections_.emplace_back(std::make_unique<ClientConnection>(loop_));
      const auto token = TokenMetadata(options_, static_cast<std::size_t>(i));
      const Endpoint& target =
          options_.targets[static_cast<std::size_t>(i) % options_.targets.size()];
      std::vector<rpc::Header> metadata;
      if (MustNameLinearizable(options_, target)) {
        metadata = MetadataNaming(options_, ReadMode::kLinearizable);
      }
      metadata.insert(metadata.end(), token.begin(), token.end());
      range_ = connection->Prepare("/etcdserverpb.KV/Range", metadata);
      txn_ = connection->Prepare("/etcdserverpb.KV/Txn", token);
      put_ = connection->Prepare("/etcdserverpb.KV/Put", token);
      compact_ = connection->Prepare("/etcdserverpb.KV/Compact", token);
      grant_ = connection->Prepare("/etcdserverpb.Lease/LeaseGrant", token);
      watch_ = connection->Prepare("/etcdserverpb.Watch/Watch", token);
      connection->Connect(
          target.host, target.port,
          [this](const Status& status) {
            if (!status.ok()) return Fail(status);
            if (++connected_ == connections_.size()) Fill();
          },
          options_.filter);
    }
    loop_.Run();
    over_ = true;
    End();
    SummarizeWatches();
    connections_.clear();
    COPPICE_RETURN_IF_ERROR(failure_);
    return std::move(result_);
  }

 private:
  void Fail(const Status& status) {
    if (over_) return;
    over_ = true;
    loop_.Stop();
    // The signal may have reached the server too.
    if (InterruptSignal() != 0 && status.code() != StatusCode::kDataLoss) return;
    failure_ = status.ok() ? MakeStatus(StatusCode::kUnavailable, "a stream has ended") : status;
  }
  void Wrong(const std::string& what) { Fail(MakeStatus(StatusCode::kDataLoss, what)); }

  Caller& NewCaller() {
    ClientConnection& connection = *connections_[callers_.size() % connections_.size()];
    return *callers_.emplace_back(
        std::make_unique<Caller>(connection, [this](const Status& status) { Fail(status); }));
  }
  pb::PutRequest PutOf(std::string key) const {
    pb::PutRequest put;
    put.set_key(std::move(key));
    put.set_value(std::string(options_.value_size, 'v'));
    return put;
  }

  // Writes all objects, then begins.
  void Fill() {
    const int workers = options_.connections * options_.streams;
    for (int i = 0; i < workers; ++i) FillNext(NewCaller());
  }
  void FillNext(Caller& caller) {
    const std::uint64_t object = filled_++;
    if (object >= options_.keys) {
      if (++idle_ == callers_.size()) Begin();
      return;
    }
    caller.Call<pb::PutResponse>(put_, PutOf(KubeKey(object)), [&, object](const auto& reply) {
      known_[object] = reply.header().revision();
      newest_ = std::max(newest_, known_[object]);
      FillNext(caller);
    });
  }

  void Begin() {
    for (std::size_t i = 0; i < kNamespaces; ++i) Watch(i);
    for (std::size_t i = 0; i < idle_; ++i) Work(*callers_[i]);
    if (options_.foreign_key.empty()) Compact(NewCaller());
    NewLease(NewCaller());
    AskProgress();
    OnInterrupt(loop_, options_, [this] {
      End();
      loop_.RunAt(loop_.now() + kWindDownMax, [this] { loop_.Stop(); });
    });
    loop_.RunAt(loop_.now() + options_.warmup, [this] {
      if (stopping_) return;
      events_before_ = WatchEvents();
      measured_since_ = loop_.Refresh();
      meter_.Begin();
      loop_.RunAt(measured_since_ + options_.duration, [this] { End(); });
    });
  }

  void Watch(std::size_t index) {
    auto& watched = watches_.emplace_back(std::make_unique<Watched>());
    watched->failure = [this](const Status& status) { Fail(status); };
    ClientConnection& connection = *connections_[index % connections_.size()];
    pb::WatchRequest request;
    auto& create = *request.mutable_create_request();
    create.set_key(fmt::format("{}{:02}/", kRoot, index));
    create.set_range_end(fmt::format("{}{:02}0", kRoot, index));
    create.set_start_revision(newest_ + 1);
    create.set_prev_kv(true);
    create.set_progress_notify(true);
    watched->call = connection.Stream(watch_, 0, *watched);
    connection.Send(watched->call, request.SerializeAsString());
  }

  void AskProgress() {
    pb::WatchRequest request;
    request.mutable_progress_request();
    for (std::size_t i = 0; i < watches_.size(); ++i) {
      connections_[i % connections_.size()]->Send(watches_[i]->call, request.SerializeAsString());
    }
    loop_.RunAt(loop_.now() + kProgressEvery, [this] {
      if (!over_) AskProgress();
    });
  }

  // The next request of one of the clients.
  void Work(Caller& caller) {
    if (stopping_) {
      if (--idle_ == 0) AwaitWatches();
      return;
    }
    const std::uint64_t dice = rng_.Next() % 100;
    const std::uint64_t object = rng_.Next() % options_.keys;
    if (dice < 55) return Update(caller, object, clock_.Now());
    if (dice < 85) return Get(caller, object);
    if (dice < 98) return Event(caller);
    List(caller, kRoot, 0, 0);
  }
  // Returns the request's series, or null if it is outside the measured time.
  Series* Count(SeriesIndex index, Time began) {
    if (measured_since_ == 0 || stopping_) return nullptr;
    Series& series = result_.series[index];
    ++series.ok;
    series.latency.Add(clock_.Now() - began);
    return &series;
  }
  void CountRead(const Caller& caller, SeriesIndex index, Time began,
                 const pb::RangeResponse& reply) {
    Series* series = Count(index, began);
    if (series == nullptr) return;
    series->confirmed += caller.confirmed();
    for (const auto& kv : reply.kvs()) series->values.Add(kv.value().size());
  }
  void Written(Caller& caller, SeriesIndex index, Time began) {
    if (Series* series = Count(index, began)) series->values.Add(options_.value_size);
    Work(caller);
  }

  // As the apiserver's GuaranteedUpdate: who lost the race tries again with what is there.
  void Update(Caller& caller, std::uint64_t object, Time began) {
    const Revision expected = known_[object];
    const std::string key = KubeKey(object);
    pb::TxnRequest txn;
    auto& compare = *txn.add_compare();
    compare.set_key(key);
    compare.set_target(pb::Compare::MOD);
    compare.set_mod_revision(expected);
    *txn.add_success()->mutable_request_put() = PutOf(key);
    txn.add_failure()->mutable_request_range()->set_key(key);
    caller.Call<pb::TxnResponse>(txn_, txn, [&, object, expected, began](const auto& reply) {
      if (reply.succeeded()) {
        const Revision revision = reply.header().revision();
        if (revision <= expected) return Wrong("an update has an old revision");
        known_[object] = std::max(known_[object], revision);
        newest_ = std::max(newest_, revision);
        ++watches_[object % kNamespaces]->expected;
        return Written(caller, kUpdate, began);
      }
      const auto& found = reply.responses(0).response_range();
      if (found.kvs_size() != 1 || found.kvs(0).mod_revision() <= expected) {
        return Wrong("an update is refused that should not be");
      }
      known_[object] = std::max<Revision>(known_[object], found.kvs(0).mod_revision());
      Update(caller, object, began);
    });
  }

  void Get(Caller& caller, std::uint64_t object) {
    pb::RangeRequest range;
    range.set_key(KubeKey(object));
    range.set_limit(1);
    const Revision atleast = known_[object];
    caller.Call<pb::RangeResponse>(
        range_, range, [&, atleast, began = clock_.Now()](const auto& reply) {
          if (reply.kvs_size() != 1 || reply.kvs(0).mod_revision() < atleast) {
            return Wrong("a read is older than an update that was answered before");
          }
          CountRead(caller, kGet, began, reply);
          Work(caller);
        });
  }

  // A page; each counts as a request. `from` goes on at `revision`.
  void List(Caller& caller, std::string from, Revision revision, std::uint64_t seen) {
    pb::RangeRequest range;
    range.set_key(from);
    range.set_range_end(kRootEnd);
    range.set_limit(kPage);
    range.set_revision(revision);
    caller.Call<pb::RangeResponse>(
        range_, range, [&, from, revision, seen, began = clock_.Now()](const auto& reply) {
          std::string last = from;
          for (const auto& kv : reply.kvs()) {
            if (kv.key() < last) return Wrong("a list is not in order");
            last = kv.key();
          }
          const std::uint64_t count = seen + static_cast<std::uint64_t>(reply.kvs_size());
          if (!reply.more() && count != options_.keys) {
            return Wrong(fmt::format("a list has {} of {} objects", count, options_.keys));
          }
          CountRead(caller, kList, began, reply);
          if (!reply.more()) return Work(caller);
          List(caller, last + '\0', revision == 0 ? reply.header().revision() : revision, count);
        });
  }

  void Event(Caller& caller) {
    pb::PutRequest put = PutOf(fmt::format("/registry/events/{}", ++events_));
    put.set_lease(lease_);
    caller.Call<pb::PutResponse>(
        put_, put, [&, began = clock_.Now()](const auto&) { Written(caller, kEvent, began); });
  }
  void NewLease(Caller& caller) {
    pb::LeaseGrantRequest grant;
    grant.set_ttl(3600);
    caller.Call<pb::LeaseGrantResponse>(grant_, grant, [&](const auto& reply) {
      lease_ = reply.id();
      AwaitLeaseFull(caller, events_ + kKeysOfALease);
    });
  }
  void AwaitLeaseFull(Caller& caller, std::uint64_t full) {
    loop_.RunAt(loop_.now() + 10 * kMillisecond, [this, &caller, full] {
      if (over_) return;
      events_ >= full ? NewLease(caller) : AwaitLeaseFull(caller, full);
    });
  }

  // As the apiserver's compactor: of several, whoever changes the key first compacts.
  void Compact(Caller& caller) {
    pb::TxnRequest txn;
    auto& compare = *txn.add_compare();
    compare.set_key(kCompactKey);
    compare.set_target(pb::Compare::VERSION);
    compare.set_version(compactions_);
    *txn.add_success()->mutable_request_put() = PutOf(kCompactKey);
    txn.add_failure()->mutable_request_range()->set_key(kCompactKey);
    caller.Call<pb::TxnResponse>(txn_, txn, [&](const auto& reply) {
      if (!reply.succeeded()) {  // an earlier run's key
        const auto& found = reply.responses(0).response_range();
        compactions_ = found.kvs_size() == 0 ? 0 : found.kvs(0).version();
        return CompactLater(caller);
      }
      ++compactions_;
      pb::CompactionRequest compact;
      compact.set_revision(reply.header().revision() - kKept);
      if (compact.revision() <= compacted_) return CompactLater(caller);
      compacted_ = compact.revision();
      caller.Call<pb::CompactionResponse>(compact_, compact,
                                          [&](const auto&) { CompactLater(caller); });
    });
  }
  void CompactLater(Caller& caller) {
    loop_.RunAt(loop_.now() + kSecond, [this, &caller] {
      if (!over_) Compact(caller);
    });
  }

  std::uint64_t WatchEvents() const {
    std::uint64_t events = 0;
    for (const auto& watched : watches_) events += watched->events;
    return events;
  }

  void End() {
    if (std::exchange(stopping_, true)) return;
    give_up_ = loop_.Refresh() + kKubeCatchUpMax;
    if (measured_since_ == 0) return;
    result_.seconds = static_cast<double>(loop_.now() - measured_since_) / 1e6;
    result_.cpu = meter_.End();
    result_.watch.events = WatchEvents() - events_before_;
  }

  void AwaitWatches() {
    const bool behind = std::any_of(watches_.begin(), watches_.end(), [this](const auto& watched) {
      return watched->header < newest_;
    });
    if (!behind || loop_.Refresh() >= give_up_) return loop_.Stop();
    loop_.RunAt(loop_.now() + 20 * kMillisecond, [this] { AwaitWatches(); });
  }

  // Each watch must have had all updates of its namespace, once. Their number is unknown while
  // requests are in flight, as they can be after an interruption.
  void SummarizeWatches() {
    WatchSummary& summary = result_.watch;
    summary.watchers = watches_.size();
    for (const auto& watched : watches_) {
      summary.repeats += watched->disorder;
      summary.behind += watched->header < newest_;
      summary.gaps +=
          idle_ == 0 && watched->header >= newest_ && watched->events != watched->expected;
    }
  }

  const Options& options_;
  io::SystemClock clock_;
  io::Loop loop_;
  CpuMeter meter_;
  Rng rng_;
  std::vector<Revision> known_;  // of each object: the newest that was answered
  Revision newest_ = 0;          // of any
  std::vector<std::unique_ptr<Caller>> callers_;
  std::vector<std::unique_ptr<Watched>> watches_;
  std::vector<std::unique_ptr<ClientConnection>> connections_;
  ClientConnection::Template range_ = 0, txn_ = 0, put_ = 0, compact_ = 0, grant_ = 0, watch_ = 0;
  std::size_t connected_ = 0;
  std::uint64_t filled_ = 0;
  std::size_t idle_ = 0;
  std::uint64_t events_ = 0;
  std::uint64_t events_before_ = 0;  // that watches got before the measured time
  std::int64_t lease_ = 0;
  std::int64_t compactions_ = 0;
  Revision compacted_ = 0;
  Time measured_since_ = 0;
  Time give_up_ = 0;
  bool stopping_ = false;
  bool over_ = false;
  Status failure_;
  RunResult result_;
};

}  // namespace

std::string KubeKey(std::uint64_t object) {
  return fmt::format("{}{:02}/pod-{:08}", kRoot, object % kNamespaces, object);
}

StatusOr<RunResult> ExecuteKube(const Options& options) {
  return std::make_unique<KubeRun>(options)->Execute();
}

}  // namespace coppice::loadgen
