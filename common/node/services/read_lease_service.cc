#include "common/node/services/read_lease_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "common/api/wire/parse.h"
#include "common/node/read_lease/board.h"
#include "common/node/services/response.h"
#include "coppice.pb.h"

namespace coppice::node {
namespace {

template <typename Message>
StatusOr<mvcc::ReadLeaseOp> ParsePrefixChange(mvcc::ReadLeaseOp::Kind kind,
                                              std::string_view bytes) {
  Message message;
  COPPICE_RETURN_IF_ERROR(api::ParseMessage(bytes, message));
  return mvcc::ReadLeaseOp{kind, message.prefix()};
}

void EncodeReadLeaseChange(const api::ResponseHeader& /*header*/,
                           const mvcc::CommandResult& /*result*/, std::string& /*out*/) {}

std::string HolderName(const Facts& facts, NodeId id) {
  for (const replica::Registration& member : *facts.members) {
    if (member.id == id && !member.name.empty()) return member.name;
  }
  return fmt::format("{:x}", id.value());
}

coppice::ReadLeaseListResponse ListReadLeases(const Facts& facts) {
  const replica::LeasedPrefixes& list = *facts.read_leases->list();
  std::vector<replica::PrefixUse> uses = facts.read_leases->report();
  uses.resize(list.ranges.size());
  coppice::ReadLeaseListResponse response;
  response.set_duration_ms(list.duration / kMillisecond);
  for (std::size_t slot = 0; slot < uses.size(); ++slot) {
    coppice::ReadLeasePrefix& prefix = *response.add_prefixes();
    prefix.set_prefix(list.ranges[slot].begin);
    prefix.set_holders(uses[slot].holders);
    for (const NodeId id : uses[slot].named) prefix.add_holder_names(HolderName(facts, id));
    prefix.set_local_reads(uses[slot].local_reads);
    prefix.set_fallback_reads(uses[slot].fallback_reads);
  }
  return response;
}

}  // namespace

void ReadLeaseService::Register(MethodTable& table) {
  for (const api::Method method : {api::Method::kReadLeaseAdd, api::Method::kReadLeaseRemove,
                                   api::Method::kReadLeaseSetDuration}) {
    table.Add<&ReadLeaseService::Change>(method, *this, Runs::kAtLeader);
  }
  table.Add<&ReadLeaseService::List>(api::Method::kReadLeaseList, *this, Runs::kAtLeader);
}

StatusOr<mvcc::ReadLeaseOp> ReadLeaseService::Parse(const api::Request& request) {
  using Kind = mvcc::ReadLeaseOp::Kind;
  if (request.method == api::Method::kReadLeaseAdd) {
    return ParsePrefixChange<coppice::ReadLeaseAddRequest>(Kind::kAdd, request.bytes);
  }
  if (request.method == api::Method::kReadLeaseRemove) {
    return ParsePrefixChange<coppice::ReadLeaseRemoveRequest>(Kind::kRemove, request.bytes);
  }
  coppice::ReadLeaseSetDurationRequest message;
  COPPICE_RETURN_IF_ERROR(api::ParseMessage(request.bytes, message));
  const std::int64_t ms = std::clamp<std::int64_t>(message.duration_ms(), 0, kNever / kMillisecond);
  return mvcc::ReadLeaseOp{Kind::kSetDuration, {}, ms * kMillisecond};
}

void ReadLeaseService::Change(const api::Request& request, const mvcc::ReadLeaseOp& op,
                              std::unique_ptr<api::Replier> replier) {
  Question propose = [this, request, op](const mvcc::ReadView&, std::unique_ptr<api::Replier> to,
                                         const api::Served&) {
    Propose(request, op, std::move(to));
  };
  state_.AfterRound(request, std::move(propose), std::move(replier));
}

void ReadLeaseService::Propose(const api::Request& request, const mvcc::ReadLeaseOp& op,
                               std::unique_ptr<api::Replier> replier) {
  const Facts& facts = *state_.facts();
  const replica::LeasedPrefixes& list = *facts.read_leases->list();
  const StatusOr<replica::LeasedPrefixes> next = replica::ChangePrefixes(list, op);
  if (!next.ok()) return replier->Fail(next.status());
  if (*next == list) return Reply(*replier, coppice::ReadLeaseChangeResponse(), ServedBy(facts));
  state_.Write(request, op, EncodeReadLeaseChange, std::move(replier));
}

void ReadLeaseService::List(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  Question answer = [this](const mvcc::ReadView&, std::unique_ptr<api::Replier> to,
                           const api::Served&) {
    Reply(*to, ListReadLeases(*state_.facts()), ServedBy(*state_.facts()));
  };
  state_.AfterRound(request, std::move(answer), std::move(replier));
}

}  // namespace coppice::node
