#pragma once

#include <algorithm>
#include <string_view>

#include "common/api/node.h"
#include "common/api/relayed.h"
#include "common/api/wire/parse.h"
#include "common/base/own_revision.h"
#include "common/rpc/server.h"

// These functions maintain the OwnRevisions of a call's connection. Thread: the call's loop's.
namespace coppice::api {

inline bool MayChangeKeys(Method method, std::string_view request) {
  if (method == Method::kTxn) return !OnlyReads(method, request);
  return method == Method::kPut || method == Method::kDeleteRange || method == Method::kLeaseRevoke;
}

inline void RaiseOwnRevision(rpc::Call& call, Revision revision) {
  OwnRevisions* const own = call.own_revisions();
  if (own != nullptr && revision > own->written.revision) own->written = {.revision = revision};
}

inline void RaiseWriteRevision(rpc::Call& call, Revision revision) {
  RaiseOwnRevision(call, revision);
  OwnRevisions* const own = call.own_revisions();
  if (own != nullptr) own->last_write = std::max(own->last_write, revision);
}

// `response` needs to have only the header.
inline void RaiseWriteRevision(rpc::Call& call, Method method, std::string_view response) {
  ResponseHeader header;
  if (ReadResponseHeader(method, response, header) != 0) RaiseWriteRevision(call, header.revision);
}

// An answer at the same revision shows that it is available, so the next read may wait for it anew.
inline void RaiseReadRevision(rpc::Call& call, Revision revision) {
  OwnRevisions* const own = call.own_revisions();
  if (own != nullptr && revision >= own->read.revision) own->read = {.revision = revision};
}

// Raises the revision that a successful response shows. `response` needs to have only the header.
inline void NoteResponse(rpc::Call& call, Method method, std::string_view request,
                         std::string_view response) {
  if (MayChangeKeys(method, request)) return RaiseWriteRevision(call, method, response);
  if (method != Method::kRange && method != Method::kTxn) return;
  ResponseHeader header;
  if (ReadResponseHeader(method, response, header) != 0) RaiseReadRevision(call, header.revision);
}

// Makes a read of keys wait for the revisions. Linearizable and leased reads see current keys
// anyway.
inline void AwaitOwnRevisions(rpc::Call& call, Time now, Request& read) {
  if (WithoutLease(read.consistency.mode) == ReadMode::kLinearizable) return;
  OwnRevisions* const own = call.own_revisions();
  if (own == nullptr || !OnlyReads(read.method, read.bytes)) return;
  const auto await = [&](OwnRevision& of_connection, OwnRevision& of_read) {
    if (of_connection.revision <= read.consistency.min_revision) return;
    if (of_connection.since == 0) of_connection.since = now;
    of_read = of_connection;
  };
  await(own->written, read.own);
  await(own->read, read.seen);
  read.last_write = own->last_write;
}

}  // namespace coppice::api
