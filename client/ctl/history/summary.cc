#include "client/ctl/history/summary.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "client/ctl/history/plan.h"
#include "client/ctl/history/times.h"
#include "client/ctl/text.h"
#include "common/api/stamp_author.h"
#include "common/mvcc/stamps/stamp_row.h"

namespace coppice::ctl {
namespace {

constexpr std::size_t kValuePreviewBytes = 48;
// Of one request for stamps.
constexpr std::size_t kStampBatchRevisions = 500;
constexpr std::size_t kStampBatchKeyBytes = 128U << 10;

void AddStampJson(const Stamp& stamp, nlohmann::ordered_json& out) {
  out["time"] = nullptr;
  if (stamp.time_us() != 0) out["time"] = TimeText(stamp.time_us());
  if (stamp.clamped()) out["clamped"] = true;
  if (!stamp.user().empty()) out["user"] = stamp.user();
  if (!stamp.address().empty()) out["address"] = stamp.address();
  if (stamp.lease_expired()) out["lease_expired"] = true;
}

std::string StampText(const Stamp& stamp) {
  if (stamp.time_us() == 0) return ", time unknown";
  std::string text = ", at " + TimeText(stamp.time_us());
  if (stamp.clamped()) text += " (clamped)";
  if (stamp.lease_expired()) text += " as a lease expired";
  if (!stamp.user().empty()) text += " by " + QuoteIfNeeded(stamp.user());
  if (!stamp.address().empty()) text += " from " + EscapeControls(stamp.address());
  return text;
}

void PrintRevisionJson(const RevisionSummary& summary) {
  nlohmann::ordered_json out;
  out["revision"] = summary.revision;
  if (summary.stamp) AddStampJson(*summary.stamp, out);
  out["puts"] = summary.puts;
  out["deletes"] = summary.deletes;
  for (const RevisionSummary::Change& change : summary.changes) {
    out["changes"].push_back({{"type", change.put ? "PUT" : "DELETE"},
                              {"key", Base64(change.key)},
                              {"value_bytes", change.value_bytes}});
  }
  fmt::print("{}\n", out.dump());
}

// The name may be given as it is, or as `history` shows it.
bool IsBy(const Stamp& stamp, const std::string& user) {
  Stamp wanted;
  api::SetAuthor("", mvcc::StampedUser(user), wanted);
  return stamp.user() == user || stamp.user() == wanted.user();
}

Outcome AskForStamps(HistoryReader& reader, const SummaryFilter& filter,
                     const StampsRequest& request, StampsResponse& reply) {
  auto result = reader.client().Stamps(request);
  if (!result.ok()) return ExplainMissingStamps(result.status, reader.Report(result));
  reply = std::move(result.reply);
  if (reply.authors_hidden() && !filter.user.empty())
    return Error(
        "--by needs the root role, or a listener without a namespace if authentication is off");
  if (reply.stamps_size() == request.changes_size()) return {};
  return Error("the server did not answer with a stamp for each revision");
}

}  // namespace

void PrintRevision(const RevisionSummary& summary, const Options& options) {
  if (options.write_out == "json") return PrintRevisionJson(summary);
  fmt::print("Revision {}: {} put, {} deleted{}\n", summary.revision, summary.puts, summary.deletes,
             summary.stamp ? StampText(*summary.stamp) : "");
  for (const RevisionSummary::Change& change : summary.changes) {
    fmt::print("  {:<7}{}", change.put ? "put" : "delete", ShownBytes(change.key, options.hex));
    if (change.put) fmt::print(" {}", ShownBytes(change.preview, options.hex));
    if (change.value_bytes > change.preview.size()) {
      fmt::print("... ({})", HumanBytes(change.value_bytes));
    }
    fmt::print("\n");
  }
  const std::size_t more = summary.puts + summary.deletes - summary.changes.size();
  if (more > 0) fmt::print("  ... and {} more\n", more);
}

AskStamps AskServerForStamps(HistoryReader& reader, const SummaryFilter& filter) {
  return std::bind_front(AskForStamps, std::ref(reader), std::cref(filter));
}

bool Summarizer::Add(const mvccpb::Event& event) {
  const mvccpb::KeyValue& pair = event.kv();
  if (pair.mod_revision() != open_.revision) {
    CloseRevision();
    if (!filter_.stamps || closed_.size() >= kStampBatchRevisions ||
        held_bytes_ + pair.key().size() >= kStampBatchKeyBytes) {
      Deliver();
    }
  }
  if (!wanted_) return false;
  open_.revision = pair.mod_revision();
  const bool put = event.type() == mvccpb::Event::PUT;
  ++(put ? open_.puts : open_.deletes);
  if (filter_.keys == 0 || std::ssize(open_.changes) < filter_.keys) {
    held_bytes_ += pair.key().size();
    open_.changes.push_back(
        {pair.key(), put, pair.value().substr(0, kValuePreviewBytes), pair.value().size()});
  }
  return true;
}

Outcome Summarizer::Flush() {
  CloseRevision();
  Deliver();
  return failed_;
}

void Summarizer::CloseRevision() {
  RevisionSummary whole = std::exchange(open_, {});
  if (whole.revision == 0 || std::cmp_less(whole.deletes, filter_.deletes_min)) return;
  closed_.push_back(std::move(whole));
}

void Summarizer::Deliver() {
  if (wanted_ && filter_.stamps && !closed_.empty()) failed_ = FetchStamps();
  wanted_ = wanted_ && !failed_;
  for (const RevisionSummary& summary : closed_) {
    if (!wanted_) break;
    if (filter_.user.empty() || (summary.stamp && IsBy(*summary.stamp, filter_.user))) {
      wanted_ = take_(summary);
    }
  }
  closed_.clear();
  held_bytes_ = 0;
}

Outcome Summarizer::FetchStamps() {
  StampsRequest request;
  for (const RevisionSummary& summary : closed_) {
    StampsRequest::Change& change = *request.add_changes();
    change.set_key(summary.changes.front().key);
    change.set_revision(summary.revision);
  }
  StampsResponse reply;
  if (Outcome failed = ask_(request, reply)) return failed;
  int at = 0;
  for (RevisionSummary& summary : closed_) {
    summary.stamp = reply.stamps(at++);
    if (!summary.stamp->compacted()) continue;
    return Error(fmt::format(
        "revision {} was compacted before its stamp was read; an archive may still have it",
        summary.revision));
  }
  return {};
}

}  // namespace coppice::ctl
