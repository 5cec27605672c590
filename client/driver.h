#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "client/core.h"
#include "client/credentials.h"
#include "client/stubs.h"

namespace coppice::client {

// CLOCK_BOOTTIME.
Time Now();

// Where one request's effects arrive. Its members are the driver's.
struct Mailbox {
  RequestId id = 0;
  std::deque<Effect> effects{};
  absl::CondVar arrived{};
  grpc::ClientContext* running = nullptr;  // what an Abandon cancels
};

// The core behind a mutex, its timer, and the connections. Requests run in their callers' threads:
// each takes its effects from its own mailbox and does them.
//
// Thread: any. Owns one thread, for the core's timer. No lock is held over a call.
class Driver {
 public:
  Driver(const CoreOptions& options, const std::vector<std::string>& endpoints, const Tls& tls,
         const Credentials& credentials = {});
  ~Driver();
  Driver(const Driver&) = delete;
  Driver& operator=(const Driver&) = delete;

  // Gives `begin` an id and puts it in. The mailbox must outlive the request's Finish.
  void Start(Begin begin, Mailbox& mailbox);
  void Put(const Input& input);
  // The next effect; waits for it.
  Effect Take(Mailbox& mailbox);
  bool HasEffects(Mailbox& mailbox);
  // `context` is that of the attempt that runs now; null: none does. Canceled when the core
  // abandons the attempt, even if it did so before.
  void SetRunning(Mailbox& mailbox, grpc::ClientContext* context);

  // Returns the token for an attempt, after logging in at its endpoint if there is none. Only one
  // login runs at a time; other requests wait for its result. Returns nothing if the attempt is
  // over, which the core then knows.
  std::optional<Token> TokenFor(const Send& send, Mailbox& mailbox);
  // Tells the core of a failed attempt that sent `token`, and drops the token if it was the cause.
  void Fail(Failed failed, const Token& token);
  // Call it before the core gets a reply. Writes do not check the session's token, so if the reply
  // is another cluster's, this asks with a read whether that cluster is attached to the session's.
  // Returns the session after that.
  SessionRevision CheckCluster(const Send& send, Mailbox& mailbox, const Token& token,
                               std::uint64_t cluster_id);
  // Nothing if a login must come first.
  std::optional<Token> token();

  const Stubs& stubs(std::size_t endpoint) const { return *stubs_[endpoint]; }
  std::size_t endpoints() const { return stubs_.size(); }
  SessionRevision session();
  // As Core::Observe.
  bool Observe(const ReplyHeader& header);

 private:
  void StepLocked(const Input& input) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void RunTimer();
  StatusOr<std::string> LogIn(const Send& send, Mailbox& mailbox);

  const Credentials credentials_;
  const Micros attempt_timeout_;
  std::vector<std::unique_ptr<const Stubs>> stubs_;  // constant after construction
  absl::Mutex mutex_;
  Core core_ ABSL_GUARDED_BY(mutex_);
  std::map<RequestId, Mailbox*> mailboxes_ ABSL_GUARDED_BY(mutex_);
  TokenCache tokens_ ABSL_GUARDED_BY(mutex_);
  bool logging_in_ ABSL_GUARDED_BY(mutex_) = false;
  std::set<Mailbox*> awaiting_login_ ABSL_GUARDED_BY(mutex_);
  RequestId last_id_ ABSL_GUARDED_BY(mutex_) = 0;
  bool closing_ ABSL_GUARDED_BY(mutex_) = false;
  absl::CondVar timer_changed_;
  std::thread timer_;
};

// Sets the deadline and the metadata of `send`, and adds the token.
void Prepare(const Send& send, grpc::ClientContext& context, const Token& token = {});
// What the core is told of a call that failed.
Failed FailedBy(const Send& send, const grpc::Status& status, const Stubs& stubs);
Failed NotConnected(const Send& send, const Stubs& stubs);

}  // namespace coppice::client
