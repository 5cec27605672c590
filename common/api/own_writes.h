#pragma once

#include <string_view>

#include "common/api/node.h"
#include "common/api/relayed.h"
#include "common/api/wire/parse.h"
#include "common/base/own_revision.h"
#include "common/rpc/server.h"

// These functions maintain the OwnRevision of a call's connection. Thread: the call's loop's.
namespace coppice::api {

inline bool MayChangeKeys(Method method, std::string_view request) {
  if (method == Method::kTxn) return !OnlyReads(method, request);
  return method == Method::kPut || method == Method::kDeleteRange || method == Method::kLeaseRevoke;
}

inline void RaiseOwnRevision(rpc::Call& call, Revision revision) {
  OwnRevision* const own = call.own_revision();
  if (own != nullptr && revision > own->revision) *own = {.revision = revision};
}

// `response` needs to have only the header.
inline void RaiseOwnRevision(rpc::Call& call, Method method, std::string_view response) {
  ResponseHeader header;
  if (ReadResponseHeader(method, response, header) != 0) RaiseOwnRevision(call, header.revision);
}

// Makes a read of keys wait for the revision. Linearizable and leased reads see it anyway.
inline void AwaitOwnRevision(rpc::Call& call, Time now, Request& read) {
  if (WithoutLease(read.consistency.mode) == ReadMode::kLinearizable) return;
  OwnRevision* const own = call.own_revision();
  if (own == nullptr || own->revision <= read.consistency.min_revision) return;
  if (!OnlyReads(read.method, read.bytes)) return;
  if (own->since == 0) own->since = now;
  read.own = *own;
}

}  // namespace coppice::api
