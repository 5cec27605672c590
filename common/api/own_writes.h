#pragma once

#include <algorithm>
#include <string_view>

#include "common/api/node.h"
#include "common/api/own_revision.h"
#include "common/api/relayed.h"
#include "common/api/wire/parse.h"
#include "common/base/coding.h"
#include "common/rpc/server.h"

// These functions maintain the OwnRevisions of a call's connection. Thread: the call's loop's.
namespace coppice::api {

// Null if the connection is gone, or carries no other call.
inline OwnRevisions* OwnRevisionsOf(rpc::Call& call) {
  rpc::ConnectionState* const state = call.connection_state();
  return state == nullptr ? nullptr : &state->As<OwnRevisions>();
}

inline bool MayChangeKeys(Method method, std::string_view request) {
  if (method == Method::kTxn) return !OnlyReads(method, request);
  return method == Method::kPut || method == Method::kDeleteRange || method == Method::kLeaseRevoke;
}

inline void RaiseOwnRevision(rpc::Call& call, Revision revision) {
  OwnRevisions* const own = OwnRevisionsOf(call);
  if (own != nullptr && revision > own->written.revision) own->written = {.revision = revision};
}

inline void RaiseWriteRevision(rpc::Call& call, Revision revision) {
  RaiseOwnRevision(call, revision);
  OwnRevisions* const own = OwnRevisionsOf(call);
  if (own != nullptr) own->last_write = std::max(own->last_write, revision);
}

// `response` needs to have only the header.
inline void RaiseWriteRevision(rpc::Call& call, Method method, std::string_view response) {
  ResponseHeader header;
  if (ReadResponseHeader(method, response, header) != 0) RaiseWriteRevision(call, header.revision);
}

// An answer at the same revision shows that it is available, so the next read may wait for it anew.
inline void RaiseReadRevision(rpc::Call& call, Revision revision) {
  OwnRevisions* const own = OwnRevisionsOf(call);
  if (own != nullptr && revision >= own->read.revision) own->read = {.revision = revision};
}

// Whether a whole DeleteRangeResponse counts a key.
inline bool DeletedKeys(std::string_view response) {
  return !VisitFields(response, [](std::uint32_t field, std::uint64_t count, std::string_view) {
    return field != 2 || count == 0;
  });
}

// Whether a whole TxnResponse shows a put, or the deletion of a key.
inline bool TxnChangedKeys(std::string_view response) {
  constexpr std::uint32_t kResponses = 3;
  enum : std::uint8_t { kPut = 2, kDelete = 3, kNested = 4 };  // of ResponseOp
  const auto unchanged = [](std::uint32_t kind, std::uint64_t, std::string_view result) {
    if (kind == kDelete) return !DeletedKeys(result);
    return kind != kPut && (kind != kNested || !TxnChangedKeys(result));
  };
  return !VisitFields(response, [&](std::uint32_t field, std::uint64_t, std::string_view op) {
    return field != kResponses || VisitFields(op, unchanged);
  });
}

// Raises the revision that a successful response shows. Unless `whole`, it needs to have only the
// header. A write that has changed nothing shows another client's revision, as an event does.
inline void NoteResponse(rpc::Call& call, Method method, std::string_view request,
                         std::string_view response, bool whole = false) {
  const bool writes = MayChangeKeys(method, request);
  if (!writes && method != Method::kRange && method != Method::kTxn) return;
  ResponseHeader header;
  if (ReadResponseHeader(method, response, header) == 0) return;
  if (!writes) return RaiseReadRevision(call, header.revision);
  if (whole && ((method == Method::kTxn && !TxnChangedKeys(response)) ||
                (method == Method::kDeleteRange && !DeletedKeys(response)))) {
    return RaiseOwnRevision(call, header.revision);
  }
  RaiseWriteRevision(call, header.revision);
}

// Makes a read of keys wait for the revisions. Linearizable and leased reads see current keys
// anyway.
inline void AwaitOwnRevisions(rpc::Call& call, Time now, Request& read) {
  if (WithoutLease(read.consistency.mode) == ReadMode::kLinearizable) return;
  OwnRevisions* const own = OwnRevisionsOf(call);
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
