#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <memory>
#include <stop_token>
#include <thread>

#include "client/ctl/command.h"
#include "client/ctl/leased_child.h"
#include "client/ctl/server_probe.h"
#include "client/lease.h"
#include "client/renewer.h"

namespace coppice::ctl {
namespace {

constexpr std::int64_t kElectionTtl = 60;  // as etcdctl
constexpr Micros kForever = 365 * 24 * 3600 * kSecond;
constexpr std::chrono::milliseconds kLook(50);
constexpr const char* kLockExpired = "session expired";
constexpr const char* kElectionExpired = "elect: session expired";

// `timeout` signals its child and then its whole group. Such a repetition is not a second signal.
constexpr Micros kSignalEchoMax = 100 * kMillisecond;

// Until the lock is held, a signal ends the process, which gives up its place. After that, the
// first signal lets it revoke the lease, and a second one ends it.
std::atomic<bool> g_held{false};
std::atomic<Time> g_signaled_at{kNever};

void OnSignal(int number) {
  const Time now = client::Now();
  Time first = kNever;
  if (g_held && g_signaled_at.compare_exchange_strong(first, now)) return;
  if (!g_held || now - first > kSignalEchoMax) _exit(128 + number);
}

// The terminal sends Ctrl-C to the command too, and an interactive one may take any number of them.
void LeaveCtrlCToTheCommand() {
  struct sigaction action {};
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  action.sa_sigaction = [](int number, siginfo_t* info, void* /*context*/) {
    if (info->si_code != SI_KERNEL) OnSignal(number);
  };
  sigaction(SIGINT, &action, nullptr);
}

// A lease that is renewed until this is destroyed, which revokes it.
class KeptLease {
 public:
  KeptLease(Context& context, std::int64_t ttl) : context_(context) {
    etcdserverpb::LeaseGrantRequest request;
    request.set_ttl(ttl);
    etcdserverpb::LeaseGrantResponse reply;
    client::KeepAlive::Start start;
    failed_ = context.session.Call(Kind::kMutation, reply,
                                   [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
                                     start = LeaseStart(context.session, stubs);
                                     return stubs.lease->LeaseGrant(&call, request, &out);
                                   });
    id_ = reply.id();
    start.ttl_s = ttl_s_ = reply.ttl();
    if (failed_) return;
    RenewIfDue(start);
    renewer_ = std::make_unique<client::Renewer>(context.session.client(), id_, start);
  }
  ~KeptLease() {
    if (!renewer_) return;
    const bool was_lost = lost();
    renewer_.reset();
    client::CallOptions options;
    if (was_lost) options.timeout = kSecond;  // it is about to expire anyway
    const Status revoked = client::Leases(context_.session.client()).Revoke(id_, options);
    if (revoked.ok() || revoked.code() == StatusCode::kNotFound || was_lost) return;
    fmt::print(stderr,
               "Warning: cannot revoke lease {:016x}, so its key stays until it expires: {}\n", id_,
               Explain(revoked));
  }
  KeptLease(const KeptLease&) = delete;
  KeptLease& operator=(const KeptLease&) = delete;

  const Outcome& failed() const { return failed_; }
  std::int64_t id() const { return id_; }
  bool lost() const { return !renewer_->status().ok(); }
  std::stop_token ended() const { return renewer_->ended(); }
  std::int64_t ttl_s() const { return ttl_s_; }
  client::Renewer& renewer() const { return *renewer_; }

 private:
  // The renewer counts the TTL from the request, so after a slow grant it would give up at once.
  void RenewIfDue(client::KeepAlive::Start& start) {
    const Time now = client::Now();
    if (now - start.sent_at < start.ttl_s * kSecond / 3) return;
    const auto renewed =
        client::Leases(context_.session.client()).KeepAliveOnce(id_, {.endpoint = start.endpoint});
    if (!renewed.ok()) return;
    start.sent_at = now;
    start.ttl_s = renewed->ttl_s;
  }

  Context& context_;
  Outcome failed_;
  std::int64_t id_ = 0;
  std::int64_t ttl_s_ = 0;                    // as granted
  std::unique_ptr<client::Renewer> renewer_;  // null if the grant failed
};

// Makes a call without a deadline. It ends at `stop`, or names its endpoint in `silent` if that
// stops answering.
template <typename Reply, typename Fn>
Outcome Await(Context& context, const std::stop_token& stop, std::string& silent, Reply& reply,
              const Fn& send) {
  client::ClientOptions options = context.session.OptionsFor(context.session.endpoints());
  options.prefer = client::Prefer::kLeastBusy;
  options.unreached_passes_max = 0;
  options.timeout = options.attempt_timeout = kForever;
  client::Client client(options);
  auto result = client.Call<Reply>(
      Kind::kRead, {.stop = stop}, [&](const Stubs& stubs, grpc::ClientContext& call, Reply& out) {
        const ServerProbe probe(context.options, {&stubs}, [&](const std::string& endpoint) {
          silent = endpoint;
          call.TryCancel();
        });
        return send(stubs, call, out);
      });
  if (result.ok()) silent.clear();
  reply = std::move(result.reply);
  return context.session.Report(result);
}

// Runs `contend` with a lease, and again with a new one each time it names a `silent` endpoint.
// The old lease is not reused: etcd may delete the key of a canceled call
// even after a retry has returned it.
using Contend = std::function<Outcome(Context&, const KeptLease&, std::string& silent)>;
Outcome WithLease(Context& context, std::int64_t ttl, const Contend& contend) {
  std::signal(SIGINT, OnSignal);
  std::signal(SIGTERM, OnSignal);
  return ReconnectWhenSilent(context.session, [&](const auto& order, std::string& silent) {
    Options options = context.options;
    options.endpoints = fmt::format("{}", fmt::join(order.endpoints, ","));
    if (order.endpoints.size() == 1) options.keepalive_time = 0;  // there is nowhere else to wait
    Session session(options);
    Context attempt{options, session, context.printer};
    const KeptLease lease(attempt, ttl);
    return lease.failed() ? lease.failed() : contend(attempt, lease, silent);
  });
}

Outcome ShowKey(Context& context, const std::string& key, const char* if_gone) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  const auto result = context.session.client().Range(request, {.mode = ReadMode::kLinearizable});
  if (Outcome failed = context.session.Report(result)) return failed;
  if (result.reply.kvs_size() == 0) return Error(if_gone);
  const Outcome shown = context.printer.Get(result.reply);
  std::fflush(stdout);
  return shown;
}

// Until a signal comes, or the lease is lost.
Outcome Hold(const KeptLease& lease, const char* if_lost) {
  while (g_signaled_at == kNever && !lease.lost()) std::this_thread::sleep_for(kLook);
  return lease.lost() ? Outcome(Error(if_lost)) : Outcome();
}

// Returns true once `key`, which existed at `revision`, is deleted, and false at `stop`.
bool AwaitLockLoss(client::Client& client, client::Renewer& renewer, const std::string& key,
                   Revision revision, const std::stop_token& stop) {
  etcdserverpb::WatchCreateRequest create;
  create.set_key(key);
  create.add_filters(etcdserverpb::WatchCreateRequest::NOPUT);
  etcdserverpb::RangeRequest read;
  read.set_key(key);
  while (true) {
    create.set_start_revision(revision + 1);
    const auto watcher = client.Watch(create, {.stop = stop});
    for (etcdserverpb::WatchResponse response; watcher->Next(response);) {
      if (!response.events().empty()) return true;
    }
    // An outage or a compaction has ended the watch. The renewals decide how long that may last.
    if (!renewer.Wait(client::Now() + kSecond, stop).ok() || stop.stop_requested()) return false;
    const auto found = client.Range(read, {.mode = ReadMode::kLinearizable, .stop = stop});
    if (!found.ok()) continue;
    if (found.reply.kvs().empty()) return true;
    revision = found.reply.header().revision();
  }
}

Outcome RunUnderLock(Context& context, const KeptLease& lease, const v3lockpb::LockResponse& lock,
                     const std::vector<std::string>& command) {
  client::Renewer& renewer = lease.renewer();
  const Revision revision = lock.header().revision();
  // A renewal would show a revocation only after up to a third of the TTL, and a delete never.
  const std::jthread watch([&](const std::stop_token& stop) {
    if (AwaitLockLoss(context.session.client(), renewer, lock.key(), revision, stop)) {
      renewer.ReportLeaseGone();
    }
  });
  LeaveCtrlCToTheCommand();
  // The renewer gives up a tenth of the TTL early, and the command gets half of that to exit.
  return RunLeasedChild(command,
                        {"ETCD_LOCK_KEY=" + lock.key(), fmt::format("ETCD_LOCK_REV={}", revision)},
                        {.time_left = [&renewer] { return renewer.time_left(); },
                         .grace = lease.ttl_s() * kSecond / 20,
                         .if_lost = kLockExpired});
}

class LockCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Int("ttl", &ttl_, "seconds after which the lock of a dead holder is free (default 10)");
  }
  bool takes_exec() const override { return true; }
  void SetExec(std::vector<std::string> command) override { command_ = std::move(command); }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.empty()) {
      return BadArgs("lock takes a lock name argument and an optional command to execute");
    }
    command_.insert(command_.begin(), arguments.begin() + 1, arguments.end());
    return WithLease(context, ttl_, std::bind_front(&LockCommand::Lock, this, arguments[0]));
  }

 private:
  Outcome Lock(const std::string& name, Context& context, const KeptLease& lease,
               std::string& silent) const {
    v3lockpb::LockRequest request;
    request.set_name(name);
    request.set_lease(lease.id());
    v3lockpb::LockResponse lock;
    Outcome failed = Await(context, lease.ended(), silent, lock, Unary(&LockStub::Lock, request));
    if (lease.lost()) return Error(kLockExpired);
    if (failed) return failed;
    g_held = true;
    if (!command_.empty()) return RunUnderLock(context, lease, lock, command_);
    if (Outcome gone = ShowKey(context, lock.key(), "lock lost on init")) return gone;
    return Hold(lease, kLockExpired);
  }

  std::int64_t ttl_ = 10;
  std::vector<std::string> command_;
};

class ElectCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("listen", &listens_, "observe the election", 'l');
  }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.size() != 1 && arguments.size() != 2) {
      return BadArgs("elect takes one election name argument and an optional proposal argument");
    }
    if (listens_ && arguments.size() == 2)
      return BadArgs("--listen only observes, so it takes no proposal");
    if (listens_) return Observe(context, arguments[0]);
    if (arguments.size() == 1) return BadArgs("no proposal argument but -l not set");
    return WithLease(context, kElectionTtl, std::bind_front(Campaign, arguments[0], arguments[1]));
  }

 private:
  static Outcome Campaign(const std::string& election, const std::string& proposal,
                          Context& context, const KeptLease& lease, std::string& silent) {
    v3electionpb::CampaignRequest request;
    request.set_name(election);
    request.set_lease(lease.id());
    request.set_value(proposal);
    v3electionpb::CampaignResponse elected;
    Outcome failed =
        Await(context, lease.ended(), silent, elected, Unary(&ElectionStub::Campaign, request));
    if (lease.lost()) return Error(kElectionExpired);
    if (failed) return failed;
    g_held = true;
    if (Outcome gone = ShowKey(context, elected.leader().key(), kElectionExpired)) return gone;
    return Hold(lease, kElectionExpired);
  }

  // A refused Observe ends without an error, so ask Leader, which needs the same permission.
  static grpc::Status WhyObserveEnded(Context& context,
                                      const v3electionpb::LeaderRequest& request) {
    const auto result = context.session.client().Call<v3electionpb::LeaderResponse>(
        Kind::kRead, {}, Unary(&ElectionStub::Leader, request));
    const std::string message(MessageOf(result.status));
    if (!result.ok() && message != "election: no leader") {
      return {static_cast<grpc::StatusCode>(result.status.code()), message};
    }
    // The user may still observe, so the stream's token must have expired. This renews it.
    if (context.options.credentials.user.empty()) return grpc::Status::OK;
    return {grpc::StatusCode::UNAUTHENTICATED, "etcdserver: invalid auth token"};
  }

  // Prints each leader, until a signal ends the process.
  static Outcome Observe(Context& context, const std::string& election) {
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, [](int) { _exit(0); });
    v3electionpb::LeaderRequest request;
    request.set_name(election);
    v3electionpb::LeaderResponse last;
    const auto print = [&](const Stubs& stubs, grpc::ClientContext& call, auto& leader) {
      const auto stream = stubs.election->Observe(&call, request);
      while (stream->Read(&leader)) {
        etcdserverpb::RangeResponse shown;
        *shown.mutable_header() = leader.header();
        *shown.add_kvs() = leader.kv();
        shown.set_count(1);
        context.printer.Get(shown);
        std::fflush(stdout);
      }
      grpc::Status ended = stream->Finish();
      return ended.ok() ? WhyObserveEnded(context, request) : ended;
    };
    return ReconnectWhenSilent(context.session, [&](const auto& /*order*/, std::string& silent) {
      return Await(context, {}, silent, last, print);
    });
  }

  bool listens_ = false;
};

}  // namespace

void AddLockCommands(Commands& out) {
  AddCommand<LockCommand>(
      out, {"lock", "<lockname> [exec-command arg1 arg2 ...]", "Acquires a named lock"});
  AddCommand<ElectCommand>(
      out, {"elect", "<election-name> [proposal]", "Observes and participates in leader election"});
}

}  // namespace coppice::ctl
