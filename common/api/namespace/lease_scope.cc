#include "common/api/namespace/lease_scope.h"

#include "common/api/namespace/key_layout.h"
#include "common/api/wire/wire_scan.h"
#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

bool HasLeasedPut(const KeyLayout& layout, std::string_view message, int depth) {
  constexpr std::uint32_t kLeaseTag =
      WireTag(etcdserverpb::PutRequest::kLeaseFieldNumber, WireType::kVarint);
  FieldScanner fields(message, depth);
  while (fields.Next()) {
    if (&layout == &kPutRequestKeys && fields.tag() == kLeaseTag && fields.number() != 0) {
      return true;
    }
    const KeyLayout::Field* const field = layout.Find(fields.tag());
    if (field == nullptr || field->nested == nullptr || depth == 0) continue;
    if (HasLeasedPut(*field->nested, fields.bytes(), depth - 1)) return true;
  }
  return false;
}

bool UsesLease(Method method, std::string_view request) {
  if (method != Method::kPut && method != Method::kTxn) {
    return method == Method::kLeaseKeepAlive || method == Method::kLeaseRevoke;
  }
  return HasLeasedPut(method == Method::kPut ? kPutRequestKeys : kTxnRequestKeys, request,
                      FieldScanner::kDepthMax);
}

}  // namespace

void AddLeaseScope(Method method, std::string_view prefix, std::string& request) {
  if (prefix.empty() || !UsesLease(method, request)) return;
  // A truncated field would swallow the new one, and might then be accepted.
  FieldScanner fields(request);
  while (fields.Next()) continue;
  if (!fields.failed()) PutBytesField(request, kLeaseScopeField, prefix);
}

// The client's own bytes come first, and may have a field with this number too.
std::string_view LeaseScopeOf(std::string_view request) {
  std::string_view last;
  for (FieldScanner fields(request); fields.Next();) {
    if (fields.tag() == WireTag(kLeaseScopeField, WireType::kBytes)) last = fields.bytes();
  }
  return last;
}

Status LeaseOutsideRefusal(Method method) {
  return MakeStatus(
      StatusCode::kPermissionDenied,
      std::string("coppice: this listener has a namespace, and the lease has a key outside it; ") +
          (method == Method::kLeaseRevoke
               ? "revoke it at a listener without one"
               : "grant a lease for this namespace alone, or use a listener without one"));
}

}  // namespace coppice::api
