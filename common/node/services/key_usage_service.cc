#include "common/node/services/key_usage_service.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/api/wire/parse.h"
#include "common/mvcc/key_usage.h"
#include "coppice.pb.h"

namespace coppice::node {
namespace {

constexpr std::uint32_t kKeyGroupsDefault = 20;
constexpr std::uint32_t kKeyGroupsMax = 10'000;

Status ParseKeyUsageRequest(std::string_view bytes, coppice::KeyUsageRequest& request) {
  COPPICE_RETURN_IF_ERROR(api::ParseMessage(bytes, request));
  if (request.separator().size() > 1) {
    return MakeStatus(StatusCode::kInvalidArgument, "the separator must be one byte");
  }
  if (request.limit() > kKeyGroupsMax) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "the limit must be at most " + std::to_string(kKeyGroupsMax));
  }
  return OkStatus();
}

void FillKeyUsage(std::string_view prefix, const mvcc::KeyUsage& usage, coppice::KeyUsage& out) {
  out.set_prefix(std::string(prefix));
  out.set_keys(usage.keys);
  out.set_bytes(usage.bytes);
  out.set_history_versions(usage.history_versions);
  out.set_history_bytes(usage.history_bytes);
}

void AppendKeyUsage(const coppice::KeyUsageRequest& request, const mvcc::ReadView& view,
                    mvcc::Effort& effort, std::string& out) {
  const mvcc::KeyUsageOp op{.prefix = request.prefix(),
                            .depth = std::max<std::uint32_t>(request.depth(), 1),
                            .separator = request.separator().empty() ? '/' : request.separator()[0],
                            .limit = request.limit() == 0 ? kKeyGroupsDefault : request.limit(),
                            .by_history = request.by_history()};
  const mvcc::KeyUsageResult result = mvcc::MeasureKeyUsage(view, op, effort);
  if (effort.over()) return;
  coppice::KeyUsageResponse response;
  response.set_revision(view.revision);
  response.set_compact_revision(std::max<Revision>(view.compact_revision, 0));
  FillKeyUsage(op.prefix, result.total, *response.mutable_total());
  for (const mvcc::KeyGroup& group : result.groups) {
    if (!effort.Copied(2 * group.prefix.size())) return;  // in the message, and encoded
    FillKeyUsage(group.prefix, group.usage, *response.add_groups());
  }
  FillKeyUsage("", result.rest, *response.mutable_rest());
  response.set_rest_groups(result.rest_groups);
  response.AppendToString(&out);
}

}  // namespace

void KeyUsageService::Register(MethodTable& table) {
  table.Add<&KeyUsageService::Measure>(api::Method::kKeyUsage, *this);
}

void KeyUsageService::Measure(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  coppice::KeyUsageRequest parsed;
  if (const Status status = ParseKeyUsageRequest(request.bytes, parsed); !status.ok()) {
    return replier->Fail(status);
  }
  Survey survey = [parsed = std::move(parsed)](const mvcc::ReadView& view,
                                               const api::ResponseHeader& /*header*/,
                                               mvcc::Effort& effort, std::string& out) {
    AppendKeyUsage(parsed, view, effort, out);
    return mvcc::Error::kNone;
  };
  state_.Survey(request, std::move(survey), std::move(replier));
}

}  // namespace coppice::node
