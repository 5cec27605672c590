#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/btree_map.h"
#include "absl/container/flat_hash_map.h"
#include "common/api/jwt_verifier.h"
#include "common/api/methods.h"
#include "common/api/node.h"
#include "common/auth/access.h"
#include "common/auth/rules.h"
#include "common/auth/settings.h"
#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/base/version.h"
#include "common/io/loop.h"

namespace coppice::api {

// Authenticator finds out who the callers of one loop are, on any tier. It caches checked tokens,
// reports the simple tokens in use to the leader so that they do not expire, and writes the audit
// lines of refusals.
//
// A token is checked in two steps (ADR 0032). The first node with a key for it screens it: it
// verifies the signature, and marks the principal as kAcceptedToken. The node that serves the
// request checks expiry, user and epoch against its view, and needs no key. Thread: its loop's.
class Authenticator {
 public:
  struct Options {
    auth::Settings settings{};
    std::function<const auth::Rules*()> rules{};  // the newest, valid until the turn ends; or null
    std::function<std::uint64_t()> cluster_id{};
    const Clock* clock = nullptr;  // for the expiry of JWTs
    Node* node = nullptr;          // takes screened requests, and the reports to the leader
    JwtVerifier::Offload offload{};
    // A proxy issues no tokens, so its default flags must not make a cluster accept simple ones.
    bool issues_tokens = false;
  };
  Authenticator(io::Loop& loop, Options options);
  ~Authenticator();
  Authenticator(const Authenticator&) = delete;
  Authenticator& operator=(const Authenticator&) = delete;

  const auth::Rules* rules() const { return options_.rules(); }
  const auth::Settings& settings() const { return options_.settings; }
  // As auth::PolicyVersion, but it also changes once the rules can bind a call that Hold could not.
  std::uint64_t policy_version() const;

  // Node::Serve begins with this. True: it has taken the request, and passes it to the node again
  // with its token screened, now or later.
  bool Intercept(const Request& request, std::unique_ptr<Replier>& replier) {
    return IsUnscreened(request.principal) && ScreenRequest(request, replier);
  }
  // Screens the token if this node can, or returns false if that takes ScreenLater. An invalid
  // token is replaced with one that every release refuses without a signature check.
  bool Screen(Principal& principal);
  // Calls `done` with the screened principal, unless `awaited` returns false by then. The token
  // must live that long. The error is "too many requests".
  using Screened = absl::AnyInvocable<void(const StatusOr<Principal>&)>;
  void ScreenLater(std::string_view token, const io::Origin& origin, std::function<bool()> awaited,
                   Screened done);

  // A session of the status page ends as a simple token does, but is valid for nothing else.
  StatusOr<std::string> NewPageSession(std::string_view user) const;
  // Returns nothing if `token` is no such session. Counts as a use of it.
  std::optional<mvcc::Error> CheckPageSession(std::string_view token,
                                              Clearance clearance = Clearance::kUser);

  // Returns what the caller may do under `rules`, which may be null, and counts that as a use of
  // its token. The result is valid until the next call.
  const auth::Access& AccessOf(const auth::Rules* rules, const Principal& principal) {
    return auth::IsEnabled(rules) ? Resolve(*rules, principal) : unrestricted_;
  }
  // Returns the caller as a log entry names it. Anonymous if it is refused.
  mvcc::Actor ActorOf(const auth::Rules* rules, const Principal& principal);
  // The token, which AccessOf has just accepted, counts as in use while the result lives. Returns
  // null if the rules here are too old to bind a call to this login.
  std::shared_ptr<void> Hold(std::string_view token);
  // `user` has given its password, and `token` came with that login. Returns the token's session
  // if it is a valid simple token of that user which the login may continue, and counts a use.
  std::optional<std::uint64_t> ContinueSession(const auth::Rules& rules, std::string_view user,
                                               std::string_view token);

  // Logs the refusal, and returns etcd's error.
  Status Refuse(mvcc::Error error, const Principal& principal, const io::Activity& activity);
  // Logs that `who` was refused, unless ten such lines were logged in the last second.
  void Audit(const io::Activity& activity, std::string_view who, const Status& why);

 private:
  struct Login {
    std::string user;
    bool jwt = false;
    std::uint64_t epoch = 0;    // of a JWT: the auth revision at the login
    std::uint64_t session = 0;  // of a simple token
    std::int64_t not_before = 0;
    std::int64_t expires = 0;
    std::uint64_t resolved_at = 0;  // `access` is for these rules; see resolving_
    auth::Access access;
  };
  struct Use {
    std::uint32_t clock = 0;  // the session is reported until it is renewed as of this
    std::weak_ptr<void> holder;
  };

  static bool IsUnscreened(const Principal& principal) {
    return !principal.token.empty() && principal.by == io::AuthenticatedBy::kNone;
  }
  bool ScreenRequest(const Request& request, std::unique_ptr<Replier>& replier);
  bool AcceptsSimple() const { return settings().jwt == nullptr || settings().accept_simple; }
  bool Accepts(const Principal& principal);
  const auth::Access& Resolve(const auth::Rules& rules, const Principal& principal);
  void Follow(const auth::Rules& rules);
  Login* FindLogin(std::string_view token);
  auth::Access ResolveLogin(const Login& login);
  Use* NoteUse(std::uint64_t session);
  void ArmTimer();
  void ReportUses();

  io::Loop& loop_;
  const Options options_;
  JwtVerifier verifier_;
  const auth::Access unrestricted_;
  auth::Access scratch_;
  // A copy of the rules that were last asked about, which keeps the tables that `logins_` point
  // into. `resolving_` grows whenever it is replaced.
  auth::Rules followed_;
  std::uint64_t resolving_ = 1;
  absl::flat_hash_map<std::string, Login> logins_;  // by token
  std::size_t login_bytes_ = 0;
  std::uint64_t awaited_revision_ = 0;        // of the newest JWT that was too new for Hold
  absl::btree_map<std::uint64_t, Use> uses_;  // by session
  io::Loop::TimerId timer_ = 0;
  Time audit_until_ = 0;
  int audit_lines_left_ = 0;
  std::uint64_t unlogged_ = 0;
};

// Returns kNone if the caller has the clearance. For kByRequest that is to be any user.
mvcc::Error CheckClearance(const auth::Access& access, Clearance clearance);

}  // namespace coppice::api
