#include "proxy/requests/shared_read.h"

#include <optional>
#include <utility>

#include "common/api/methods.h"
#include "common/api/wire/parse.h"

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

bool SharedReadCheck::TakeRules(std::uint64_t connection, std::string_view update) {
  return auth::ApplyRulesUpdate(update, rules_, sent_rules_[connection]);
}

std::vector<GroupId> SharedReadCheck::DetachUnauthorized(Time now, Coalescer& coalescer,
                                                         GroupId id) {
  const api::Request* const request = coalescer.Find(id);
  if (request == nullptr) return {};
  SharedRead read(*request);
  return coalescer.Detach(now, id, [&](const api::Principal& principal) {
    return read.Check(authenticator_.AccessOf(rules_.get(), principal)) == mvcc::Error::kNone;
  });
}

bool SharedReadCheck::HasNewestRules(const io::Connection* backend) const {
  const auto sent = backend == nullptr ? sent_rules_.end() : sent_rules_.find(backend->id());
  const bool any = sent != sent_rules_.end() && sent->second.base != nullptr;
  return (any ? sent->second.base->index : Index()) >= rules_->index;
}

Status SharedReadCheck::Recheck(const api::Request& request, bool reads_keys) {
  const api::MethodInfo* const info = api::FindMethod(request.method);
  const api::Clearance clearance = api::ClearanceOf(request.method);
  const auth::Access& access = authenticator_.AccessOf(rules_.get(), request.principal);
  mvcc::Error error = mvcc::Error::kNone;
  if (reads_keys) {
    error = SharedRead(request).Check(access);
  } else if (info != nullptr && !info->writes &&
             (clearance == api::Clearance::kUser || clearance == api::Clearance::kRoot)) {
    error = api::CheckClearance(access, clearance);
  }
  if (error == mvcc::Error::kNone) return OkStatus();
  // This proxy may lack the token's key, so a backend with current rules has to decide.
  if (error == mvcc::Error::kInvalidToken) {
    return MakeStatus(StatusCode::kUnavailable,
                      "coppice-proxy: no reachable node has the newest users and roles");
  }
  return authenticator_.Refuse(error, request.principal, api::ActivityOf(request));
}

}  // namespace coppice::proxy
