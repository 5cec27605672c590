#include "common/node/services/state_sender.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/wire/parse.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/rows.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

using Family = mvcc::KvEngine::Family;

constexpr std::size_t kServedMax = 4;   // nodes at a time
constexpr Micros kKept = 10 * kSecond;  // a node that asks gives up after as long without an answer
constexpr Micros kIdle = 5 * kSecond;   // of one whose place another wants
// Of a state whose place another node's has taken here: that one cannot be replaced in its turn
// before nobody has the old one any more (CatchUp).
constexpr Micros kReplacedKept = 1 * kSecond;

// The receiver indexes every row, also the compacted ones that are not erased yet.
Status CheckSnapshotFits(const mvcc::Store& store, const Facts& facts,
                         const StateQuestion& question) {
  const bool erased = facts.unerased_index_bytes == 0;
  const std::uint64_t disk = std::min(store.DiskBytes() + store.upkeep().unflushed_bytes(),
                                      erased ? store.HistoryBytes() : UINT64_MAX);
  if (question.disk_bytes_max != 0 && disk > question.disk_bytes_max) {
    return MakeStatus(StatusCode::kResourceExhausted,
                      fmt::format("its snapshot needs about {} of disk space", FormatMiB(disk)));
  }
  MemoryDemand demand = store.Memory().demand();
  demand.index = std::max(demand.index, facts.unerased_index_bytes);
  if (question.index_bytes_max == 0 || demand.index <= question.index_bytes_max) return OkStatus();
  return MakeStatus(StatusCode::kResourceExhausted,
                    fmt::format("out of memory: its snapshot needs a --memory-limit of {}",
                                FormatMiB(MemoryPlan().LimitFor(demand))));
}

}  // namespace

StateSender::~StateSender() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

void StateSender::Register(MethodTable& table) {
  table.Add<&StateSender::Send>(api::Method::kState, *this);
}

void StateSender::Send(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  StateQuestion question;
  if (!DecodeStateQuestion(request.bytes, question)) {
    return replier->Fail(
        MakeStatus(StatusCode::kInvalidArgument, "malformed question for a state"));
  }
  if (question.snapshot == 0) {
    const Status fits = CheckSnapshotFits(state_.store(), *state_.facts(), question);
    if (!fits.ok()) return replier->Fail(fits);
    MakeRoom();
    if (pinned_.size() >= kServedMax) {
      return replier->Fail(MakeStatus(StatusCode::kResourceExhausted,
                                      "this node gives its state to others already"));
    }
    // Numbers of an earlier process mean nothing here.
    if (last_ == 0) last_ = static_cast<std::uint64_t>(loop_.now());
    question.snapshot = ++last_;
    pinned_[last_] = std::make_shared<Pinned>();
    pinned_[last_]->head.snapshot = last_;
    pinned_[last_]->engine = state_.store().engine();
  }
  const auto found = pinned_.find(question.snapshot);
  if (found == pinned_.end()) {
    std::string gone;
    BeginStatePart({}, gone);
    const std::string_view piece = gone;
    return replier->Ok({&piece, 1}, ServedBy(*state_.facts()));
  }
  found->second->asked_at = loop_.now();
  if (timer_ == 0) DropUnused();
  state_.Survey(
      request,
      [pinned = found->second, question, part_bytes = part_bytes_, sent = sent_](
          const mvcc::ReadView& /*view*/, const api::ResponseHeader& /*header*/,
          mvcc::Effort& /*effort*/, std::string& out) {
        const mvcc::Error begun = Begin(*pinned);
        if (begun != mvcc::Error::kNone) return begun;
        const bool sent_before = pinned->sent;
        const mvcc::Error error = Read(*pinned, question, part_bytes, out);
        if (pinned->sent && !sent_before) ++*sent;
        return error;
      },
      std::move(replier));
}

mvcc::Error StateSender::Begin(Pinned& pinned) {
  if (pinned.rows != nullptr) return mvcc::Error::kNone;
  pinned.rows = pinned.engine->TakeSnapshot();
  mvcc::AppliedMark mark;
  const Status status =
      pinned.rows->Scan(Family::kMeta, mvcc::kMetaApplied, "", [&mark](auto key, auto value) {
        if (key == mvcc::kMetaApplied) mvcc::DecodeApplied(value, mark);
        return false;
      });
  if (!status.ok()) return mvcc::ReadErrorOf(status);
  pinned.head.applied = mark.applied;
  pinned.head.term = mark.term;
  return mvcc::Error::kNone;
}

// Reads the part that begins at starts[part], and notes where the next one begins.
Status StateSender::Scan(Pinned& pinned, std::size_t part, std::size_t part_bytes,
                         std::string& rows) {
  const Start start = pinned.starts[part];
  Start next = start;
  const auto add = [&rows, &next, part_bytes](Family family) {
    return [&rows, &next, part_bytes, family](std::string_view key, std::string_view value) {
      AddStateRow(family, key, value, rows);
      next.family = family;
      next.from.assign(key).push_back('\0');
      return rows.size() < part_bytes;
    };
  };
  rows.clear();
  const bool meta = start.family == Family::kMeta;
  if (meta) {
    COPPICE_RETURN_IF_ERROR(pinned.rows->Scan(Family::kMeta, start.from, "", add(Family::kMeta)));
  }
  if (rows.size() < part_bytes) {
    const std::string from = meta ? std::string() : start.from;
    COPPICE_RETURN_IF_ERROR(pinned.rows->Scan(Family::kRev, from, "", add(Family::kRev)));
  }
  if (part + 1 == pinned.starts.size()) pinned.starts.push_back(std::move(next));
  return OkStatus();
}

mvcc::Error StateSender::Read(Pinned& pinned, const StateQuestion& question, std::size_t part_bytes,
                              std::string& out) {
  std::deque<Start>& starts = pinned.starts;
  const Start named{question.family, question.from};
  starts.erase(starts.begin(), std::find(starts.begin(), starts.end(), named));
  if (starts.empty()) starts.push_back(named);
  // Parts that are passed over were normally read for earlier questions, so this reads only one.
  const std::size_t wanted = question.skip.value_or(0);
  std::string rows;
  for (std::size_t part = std::min(wanted, starts.size() - 1); part <= wanted; ++part) {
    const Status status = Scan(pinned, part, part_bytes, rows);
    if (!status.ok()) return mvcc::ReadErrorOf(status);
  }
  StatePart head = pinned.head;
  head.skips = question.skip.has_value();
  head.last = rows.size() < part_bytes;
  if (head.last) pinned.sent = true;
  BeginStatePart(head, out);
  out += rows;
  return mvcc::Error::kNone;
}

// Whoever has got all, or has not asked for a while, is not served any more.
void StateSender::MakeRoom() {
  if (pinned_.size() < kServedMax) return;
  std::erase_if(pinned_, [now = loop_.now()](const auto& each) {
    return each.second->sent || now >= each.second->asked_at + kIdle;
  });
}

// What somebody reads from stays for as long as that takes.
void StateSender::DropUnused() {
  std::erase_if(pinned_, [now = loop_.now(), engine = state_.store().engine()](const auto& each) {
    const bool replaced = each.second->engine != engine;
    return now >= each.second->asked_at + (replaced ? kReplacedKept : kKept);
  });
  timer_ = 0;
  if (pinned_.empty()) return;
  timer_ = loop_.RunAt(loop_.now() + kReplacedKept / 2, [this] { DropUnused(); });
}

}  // namespace coppice::node
