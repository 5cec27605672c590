// The part of ProxyNode that follows the rules and checks the clients of shared reads.
#include <cstdint>
#include <optional>
#include <utility>

#include "common/api/methods.h"
#include "common/api/wire/parse.h"
#include "common/auth/rules_wire.h"
#include "common/base/log.h"
#include "common/base/mutant.h"
#include "proxy/requests/proxy_node.h"

namespace coppice::proxy {
namespace {

// SharedRead checks callers against the keys of a Range or a read-only Txn, which it parses when
// the first one is checked.
class SharedRead {
 public:
  explicit SharedRead(const api::Request& request) : request_(request) {}

  mvcc::Error Check(const auth::Access& access) {
    if (access.unrestricted()) return mvcc::Error::kNone;
    if (!parsed_.has_value()) parsed_ = Parse();
    // A transaction that only reads names no lease.
    return *parsed_ ? access.CheckTxn(txn_, {}) : mvcc::Error::kPermissionDenied;
  }

 private:
  bool Parse() {
    if (request_.method == api::Method::kTxn) {
      const api::Limits limits{.txn_ops_max = INT32_MAX};  // the backend has checked its own
      return api::ParseTxn(request_.bytes, limits, txn_).ok() && mvcc::ReadOnly(txn_);
    }
    api::ParsedRange range;
    if (!api::ParseRange(request_.bytes, range).ok()) return false;
    txn_.success.emplace_back(std::move(range.op));
    return true;
  }

  const api::Request& request_;
  std::optional<bool> parsed_;
  mvcc::TxnOp txn_;
};

}  // namespace

void ProxyNode::DetachUnauthorized(GroupId id) {
  if (!auth::IsEnabled(rules_.get()) || COPPICE_MUTANT(kShareUnchecked)) return;
  const api::Request* const request = coalescer_.Find(id);
  if (request == nullptr) return;
  SharedRead read(*request);
  const auto allowed = [&](const api::Principal& principal) {
    return read.Check(authenticator_.AccessOf(rules_.get(), principal)) == mvcc::Error::kNone;
  };
  ContinueTrip(TripOf(id), coalescer_.Detach(loop_.now(), id, allowed));
}

// A backend that was cut off or down must not give a client what this proxy has refused it before.
bool ProxyNode::PassesNewestRules(GroupId id, BackendId backend) {
  if (!auth::IsEnabled(rules_.get())) return true;
  const io::Connection* const link = pool_.ConnectionOf(backend);
  const auto sent = link == nullptr ? backend_rules_.end() : backend_rules_.find(link->id());
  if ((sent == backend_rules_.end() ? Index() : sent->second) >= rules_->index) return true;

  const api::Request& request = *coalescer_.Find(id);
  const api::MethodInfo* const info = api::FindMethod(request.method);
  const api::Clearance clearance = api::ClearanceOf(request.method);
  const auth::Access& access = authenticator_.AccessOf(rules_.get(), request.principal);
  mvcc::Error error = mvcc::Error::kNone;
  if (TripOf(id).may_hedge) {  // a Range, or a Txn that only reads
    error = SharedRead(request).Check(access);
  } else if (info != nullptr && !info->writes &&
             (clearance == api::Clearance::kUser || clearance == api::Clearance::kRoot)) {
    error = api::CheckClearance(access, clearance);
  }
  if (error == mvcc::Error::kNone) return true;
  // This proxy may lack the token's key, so a backend with current rules has to decide.
  const Status status =
      error == mvcc::Error::kInvalidToken
          ? MakeStatus(StatusCode::kUnavailable,
                       "coppice-proxy: no reachable node has the newest users and roles")
          : authenticator_.Refuse(error, request.principal, api::ActivityOf(request));
  Refused(id, status, /*not_proposed=*/false);
  return false;
}

void ProxyNode::TakeRules(std::uint64_t connection, std::string_view update) {
  if (auth::ApplyRulesUpdate(update, rules_, &backend_rules_[connection])) return;
  COPPICE_LOG(kError, "a malformed update of users and roles: closing the connection");
  if (io::Connection* const link = pool_.FindConnection(connection)) {
    link->Close(MakeStatus(StatusCode::kDataLoss, "malformed update of users and roles"));
  }
}

}  // namespace coppice::proxy
