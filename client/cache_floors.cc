#include "client/cache_floors.h"

#include <algorithm>

namespace coppice::client {
namespace {

// The header's revision moves with other keys, so with it one miss would cause the next.
Floor FloorOfRange(const etcdserverpb::RangeRequest& request,
                   const etcdserverpb::RangeResponse& reply, Revision current) {
  if (request.range_end().empty() && !reply.kvs().empty()) {
    return {SpanOf(request), reply.kvs(0).mod_revision()};
  }
  return {SpanOf(request), request.revision() > 0 ? request.revision() : current};
}

void AddTxnFloors(const etcdserverpb::TxnRequest& request, const etcdserverpb::TxnResponse& reply,
                  Revision current, Floors& out) {
  for (const auto& compare : request.compare()) out.push_back({SpanOf(compare), current});
  const auto& ops = reply.succeeded() ? request.success() : request.failure();
  for (int i = 0; i < std::min(ops.size(), reply.responses_size()); ++i) {
    const etcdserverpb::RequestOp& op = ops[i];
    const etcdserverpb::ResponseOp& result = reply.responses(i);
    if (op.has_request_range()) {
      out.push_back(FloorOfRange(op.request_range(), result.response_range(), current));
    } else if (op.has_request_put()) {
      out.push_back({{op.request_put().key(), ""}, current, /*written=*/true});
    } else if (op.has_request_delete_range()) {
      out.push_back({SpanOf(op.request_delete_range()), current, /*written=*/true});
    } else {
      AddTxnFloors(op.request_txn(), result.response_txn(), current, out);
    }
  }
}

}  // namespace

RaiseFloor FloorWithin(const KeySpan& cached, std::span<const Floor> floors) {
  RaiseFloor raise;
  for (const Floor& floor : floors) {
    if (!cached.Overlaps(floor.keys)) continue;
    raise.revision = std::max(raise.revision, floor.revision);
    raise.written = raise.written || floor.written;
  }
  return raise;
}

Floors FloorsOf(const etcdserverpb::RangeRequest& request,
                const etcdserverpb::RangeResponse& reply) {
  return {FloorOfRange(request, reply, reply.header().revision())};
}

Floors FloorsOf(const etcdserverpb::PutRequest& request, const etcdserverpb::PutResponse& reply) {
  return {{{request.key(), ""}, reply.header().revision(), /*written=*/true}};
}

Floors FloorsOf(const etcdserverpb::DeleteRangeRequest& request,
                const etcdserverpb::DeleteRangeResponse& reply) {
  return {{SpanOf(request), reply.header().revision(), /*written=*/true}};
}

Floors FloorsOf(const etcdserverpb::TxnRequest& request, const etcdserverpb::TxnResponse& reply) {
  Floors out;
  AddTxnFloors(request, reply, reply.header().revision(), out);
  return out;
}

Floors FloorsOf(const etcdserverpb::LeaseTimeToLiveRequest& /*request*/,
                const etcdserverpb::LeaseTimeToLiveResponse& reply) {
  Floors out;
  for (const auto& key : reply.keys()) out.push_back({{key, ""}, reply.header().revision()});
  return out;
}

Floors FloorsOf(const etcdserverpb::WatchCreateRequest& request,
                const etcdserverpb::WatchResponse& reply) {
  const Revision current = reply.header().revision();
  if (reply.compact_revision() != 0) {
    // etcd leaves this header's revision at 0. Coppice can name a revision that is yet to come.
    const Revision compacted = reply.compact_revision();
    return {{SpanOf(request), current == 0 ? compacted : std::min(compacted, current)}};
  }
  if (reply.created() && !reply.canceled()) {
    const Revision start = request.start_revision();
    return {{SpanOf(request), start == 0 ? current : std::min(start - 1, current)}};
  }
  Floors out;
  for (const mvccpb::Event& event : reply.events()) {
    out.push_back({{event.kv().key(), ""}, event.kv().mod_revision()});
  }
  return out;
}

}  // namespace coppice::client
