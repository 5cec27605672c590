#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <mutex>
#include <stop_token>
#include <thread>
#include <unordered_set>

#include "client/ctl/command.h"
#include "client/ctl/passwords.h"
#include "client/ctl/text.h"

namespace coppice::ctl {
namespace {

constexpr std::int64_t kPageKeys = 100;  // to begin with
constexpr std::int64_t kPageKeysMax = 1000;
constexpr std::size_t kPageBytes = 1U << 20;   // about
constexpr std::size_t kTxnBytes = 512U << 10;  // a server takes 1.5 MiB
constexpr Micros kPatience = 60 * kSecond;     // with a destination that does not answer
constexpr std::chrono::milliseconds kPause(200);
constexpr std::chrono::seconds kReportEvery(30);

using Clock = std::chrono::steady_clock;

// Which keys, and what they are called there.
struct Renaming {
  std::string from;
  std::string to;
  std::string operator()(const std::string& key) const { return to + key.substr(from.size()); }
};

// Writes to the destination, in transactions. One that was certainly not done is tried again. One
// of unknown outcome is not: it could be done after those that follow it.
class Writer {
 public:
  Writer(Session& there, const Renaming& rename, std::size_t ops_max)
      : there_(there), rename_(rename), ops_max_(ops_max) {}

  Outcome Put(const mvccpb::KeyValue& pair) {
    const std::string key = rename_(pair.key());
    if (Outcome failed = MakeRoom(key, key.size() + pair.value().size())) return failed;
    if (pair.lease() != 0 && !std::exchange(saw_lease_, true)) {
      fmt::print(stderr,
                 "Warning: {} has a lease, and its copy has none. Copies expire only while the "
                 "mirror runs: before a switch, stop the clients and let their leases end\n",
                 Quote(pair.key()));
    }
    etcdserverpb::PutRequest& put = *txn_.add_success()->mutable_request_put();
    put.set_key(key);
    put.set_value(pair.value());
    return {};
  }
  Outcome Delete(const mvccpb::KeyValue& pair) {
    const std::string key = rename_(pair.key());
    if (Outcome failed = MakeRoom(key, key.size())) return failed;
    txn_.add_success()->mutable_request_delete_range()->set_key(key);
    return {};
  }

  Outcome Flush() {
    if (txn_.success_size() == 0) return {};
    const auto until = Clock::now() + std::chrono::microseconds(kPatience);
    while (true) {
      const auto result = there_.client().Txn(txn_);
      reached_ = reached_ || result.reached;
      if (result.ok()) break;
      if (result.outcome == client::Outcome::kUnknown) {
        return Ended(Error("the destination did not say whether it has written the last keys: " +
                           Explain(result.status)));
      }
      const StatusCode code = result.status.code();
      const bool passes = !result.reached || code == StatusCode::kUnavailable ||
                          code == StatusCode::kDeadlineExceeded;
      if (!reached_ || !passes || Clock::now() >= until) return Ended(there_.Report(result));
      std::this_thread::sleep_for(kPause);
    }
    written_ += txn_.success_size();
    txn_.Clear();
    keys_.clear();
    bytes_ = 0;
    return {};
  }
  std::int64_t written() const { return written_; }
  // What follows is of this revision.
  void SetRevision(std::int64_t revision) { revision_ = revision; }
  // How to go on after `failure`.
  Outcome Ended(Outcome failure) const {
    const bool began = reached_ && failure;
    if (began && revision_ == 0) failure->message += "; begin again";
    if (began && revision_ > 0) failure->message += fmt::format("; go on with --rev={}", revision_);
    return failure;
  }

 private:
  // A transaction may not put a key twice.
  Outcome MakeRoom(const std::string& key, std::size_t bytes) {
    const bool full = keys_.size() >= ops_max_ || bytes_ + bytes > kTxnBytes;
    if (full || keys_.contains(key)) {
      if (Outcome failed = Flush()) return failed;
    }
    keys_.insert(key);
    bytes_ += bytes;
    return {};
  }

  Session& there_;
  const Renaming& rename_;
  const std::size_t ops_max_;
  etcdserverpb::TxnRequest txn_;
  std::unordered_set<std::string> keys_;  // in it
  std::size_t bytes_ = 0;
  bool reached_ = false;
  bool saw_lease_ = false;
  std::int64_t revision_ = 0;  // 0: all keys are yet to be copied
  std::atomic<std::int64_t> written_ = 0;
};

// Prints how much was written, every now and then.
class Progress {
 public:
  explicit Progress(const Writer& writer)
      : thread_([this, &writer](const std::stop_token& stop) {
          std::unique_lock lock(mutex_);
          while (!ended_.wait_for(lock, stop, kReportEvery, [] { return false; }) &&
                 !stop.stop_requested()) {
            fmt::print("{}\n", writer.written());
            std::fflush(stdout);
          }
        }) {}

 private:
  std::mutex mutex_;
  std::condition_variable_any ended_;
  std::jthread thread_;
};

// As etcdctl's, except that --prefix without --dest-prefix keeps the prefix with --rev too.
class MirrorCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Text("prefix", &rename_.from, "mirror only keys with this prefix");
    flags.Text("dest-prefix", &rename_.to, "replace the prefix with this one at the destination");
    flags.Bool("no-dest-prefix", &no_prefix_, "remove the prefix at the destination");
    flags.Int("rev", &revision_, "skip the initial copy and mirror changes from this revision");
    flags.Int("max-txn-ops", &ops_max_, "as the destination allows (default 128)");
    flags.Text("dest-cacert", &there_.cacert, "CA bundle for the destination");
    flags.Text("dest-cert", &there_.cert, "certificate for the destination");
    flags.Text("dest-key", &there_.key, "its key");
    flags.Bool("dest-insecure-transport", &there_.plain,
               "no TLS there, if its address does not say (default true)");
    flags.Text("dest-user", &there_.credentials.user, "name[:password] at the destination");
    flags.Text("dest-password", &there_.credentials.password,
               "the password; --dest-user is then only the name");
  }

  Outcome ReadPasswords(const std::vector<std::string>& /*arguments*/) override {
    return CompleteCredentials("Destination Password: ", there_.credentials);
  }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.size() != 1) return BadArgs("make-mirror takes one destination argument");
    if (no_prefix_ && !rename_.to.empty()) {
      return BadArgs(
          "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
    }
    if (ops_max_ < 1 || revision_ < 0) return BadArgs("--max-txn-ops and --rev are positive");
    if (!no_prefix_ && rename_.to.empty()) rename_.to = rename_.from;
    there_.endpoints = arguments[0];
    if (Outcome failed = CheckEndpoints(there_.endpoints)) return failed;
    there_.dial_timeout = context.options.dial_timeout;
    there_.command_timeout = context.options.command_timeout;
    if (Outcome failed = ReadTls(there_)) return failed;
    Session there(there_);
    if (!there_.credentials.user.empty()) {
      // Report a wrong password now, not at the first change.
      if (const auto login = there.client().LogIn(); !login.ok()) return there.Report(login);
    }
    Writer writer(there, rename_, static_cast<std::size_t>(ops_max_));
    const Progress progress(writer);
    if (revision_ == 0) {
      if (Outcome failed = CopyKeys(context, writer)) return failed;
    }
    return Follow(context, writer);
  }

 private:
  // All keys of one revision; what changes after it is next.
  Outcome CopyKeys(Context& context, Writer& writer) {
    etcdserverpb::RangeRequest request;
    request.set_key(rename_.from.empty() ? std::string(1, '\0') : rename_.from);
    request.set_range_end(PrefixEnd(rename_.from));
    std::int64_t keys = kPageKeys;
    for (bool more = true; more;) {
      request.set_limit(keys);
      const auto page = context.session.client().Range(request, context.session.AsFlagsSay());
      if (!page.ok()) return context.session.Report(page);
      if (revision_ == 0) revision_ = page.reply.header().revision() + 1;
      request.set_revision(revision_ - 1);
      for (const mvccpb::KeyValue& pair : page.reply.kvs()) {
        if (Outcome failed = writer.Put(pair)) return failed;
      }
      const std::size_t bytes = page.reply.ByteSizeLong();
      if (bytes < kPageBytes / 2) keys = std::min(keys * 2, kPageKeysMax);
      if (bytes > kPageBytes * 2) keys = std::max<std::int64_t>(keys / 2, 1);
      more = page.reply.more() && page.reply.kvs_size() > 0;
      if (more) request.set_key(page.reply.kvs().rbegin()->key() + '\0');
    }
    return writer.Flush();
  }

  // What was one revision here is one there, if it fits.
  Outcome Follow(Context& context, Writer& writer) {
    etcdserverpb::WatchCreateRequest create;
    create.set_key(rename_.from.empty() ? std::string(1, '\0') : rename_.from);
    create.set_range_end(PrefixEnd(rename_.from));
    create.set_start_revision(revision_);
    const auto watcher = context.session.client().Watch(create, context.session.AsFlagsSay());
    writer.SetRevision(revision_);
    etcdserverpb::WatchResponse response;
    while (watcher->Next(response)) {
      std::int64_t revision = 0;
      for (const mvccpb::Event& event : response.events()) {
        if (std::exchange(revision, event.kv().mod_revision()) != event.kv().mod_revision()) {
          if (Outcome failed = writer.Flush()) return failed;
          writer.SetRevision(revision);
        }
        const bool put = event.type() == mvccpb::Event::PUT;
        if (Outcome failed = put ? writer.Put(event.kv()) : writer.Delete(event.kv())) {
          return failed;
        }
      }
      if (Outcome failed = writer.Flush()) return failed;
      if (revision > 0) writer.SetRevision(revision + 1);
    }
    if (client::AuthErrorOfWatch(response.cancel_reason()))
      return writer.Ended(context.session.Report(*watcher));
    if (response.canceled()) return Error(CancelReason(response) + "; begin again, without --rev");
    return writer.Ended(context.session.Report(*watcher));
  }

  Renaming rename_;
  bool no_prefix_ = false;
  std::int64_t revision_ = 0;  // of the first change to copy
  std::int64_t ops_max_ = 128;
  Options there_;
};

}  // namespace

void AddMirrorCommand(Commands& out) {
  AddCommand<MirrorCommand>(out, {"make-mirror", "<destination>",
                                  "Copies keys, and then each change of them, to another cluster"});
}

}  // namespace coppice::ctl
