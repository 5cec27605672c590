#include "common/node/services/state_sender.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/log.h"
#include "common/node/services/response.h"
#include "common/node/snapshot/transfer_patience.h"

namespace coppice::node {
namespace {

constexpr std::size_t kServedMax = 4;  // nodes at a time
constexpr std::size_t kReadingMax = kServedMax * StateQuestion::kSkipMax;
constexpr Micros kKept = 10 * kSecond;  // for a fetcher that is not known to wait any longer
// Shorter than for files, because it is not known how much space a snapshot of rows holds.
constexpr Micros kRowsKept = 60 * kSecond;
// Before another node may take a fetcher's place: one that has probably left, and any other.
constexpr Micros kIdle = 5 * kSecond;
constexpr Micros kStalledIdle = 30 * kSecond;
constexpr Micros kRowsAfterFullDisk = 600 * kSecond;
constexpr std::uint64_t kGarbageBytesMax = 16U << 20;  // in files, beyond the size of the history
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

StateSender::StateSender(io::Loop& loop, process::Host* host, StateAccess& state,
                         std::size_t part_bytes)
    : loop_(loop), state_(state), part_bytes_(part_bytes) {
  if (host != nullptr)
    worker_ = host->MakeWorker(loop, "sender", process::Host::Urgency::kOneWaits);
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
  if (reading_.size() >= kReadingMax) {
    return replier->Fail(MakeStatus(StatusCode::kUnavailable, "its disk does not keep up"));
  }
  if (question.snapshot == 0) return Begin(request.origin.low, question, std::move(replier));
  const auto found = pinned_.find(question.snapshot);
  if (found == pinned_.end()) return SendHead({}, *replier);
  found->second.asked_at = loop_.now();
  if (!std::exchange(found->second.resumes, true)) {
    COPPICE_LOG(kInfo, "sending a snapshot to node {:x}", found->second.fetcher);
  }
  Read(question, std::move(replier));
}

void StateSender::Begin(std::uint64_t fetcher, StateQuestion question,
                        std::unique_ptr<api::Replier> replier) {
  mvcc::Store& store = state_.store();
  if (const Status fits = CheckSnapshotFits(store, *state_.facts(), question); !fits.ok()) {
    return replier->Fail(fits);
  }
  MakeRoom(fetcher);
  if (pinned_.size() >= kServedMax) {
    return replier->Fail(
        MakeStatus(StatusCode::kResourceExhausted, "this node gives its state to others already"));
  }
  // Numbers of an earlier process mean nothing here.
  if (last_ == 0) last_ = static_cast<std::uint64_t>(loop_.now());
  question.snapshot = ++last_;
  const SnapshotReader::Options options{last_, part_bytes_, store.HistoryBytes(),
                                        MaySendFiles(question)};
  const std::shared_ptr<mvcc::KvEngine> engine = store.engine();
  pinned_[last_] = {std::make_shared<SnapshotReader>(engine, options), engine.get(), fetcher,
                    loop_.now()};
  pinned_[last_].files = options.files;
  if (!timer_.pending()) DropUnused();
  if (!options.files) return Read(question, std::move(replier));
  // A checkpoint needs a flush, during which the fetcher would turn to worse sources. An empty part
  // wins its race first.
  const mvcc::ReadView& view = state_.view();
  SendHead({last_, view.applied, view.term, false, {}}, *replier);
}

// Rows leave out what a compaction has erased, so they are smaller after a large delete.
bool StateSender::MaySendFiles(const StateQuestion& question) {
  if (question.files.format.empty() || loop_.now() < rows_until_) return false;
  mvcc::Store& store = state_.store();
  const std::uint64_t bytes = store.DiskBytes();
  return question.files.format == store.engine()->FileFormat() && question.disk_bytes_max == 0 &&
         bytes <= std::min(question.files.bytes_max, 2 * store.HistoryBytes() + kGarbageBytesMax);
}

void StateSender::Read(const StateQuestion& question, std::unique_ptr<api::Replier> replier) {
  struct Result {
    StatusOr<std::string> part;
    bool files = false;
    bool sent = false;
  };
  const auto result = std::make_shared<Result>();
  const auto waiting = reading_.insert(reading_.end(), std::move(replier));
  worker_->Run(
      [reader = pinned_.at(question.snapshot).reader, question, result] {
        *result = {reader->Read(question), reader->sends_files(), reader->reached_end()};
      },
      [this, id = question.snapshot, waiting, result] {
        const std::unique_ptr<api::Replier> to = std::move(*waiting);
        reading_.erase(waiting);
        if (const auto pin = pinned_.find(id); pin != pinned_.end()) {
          pin->second.asked_at = loop_.now();
          pin->second.files = result->files;
          if (result->sent && !std::exchange(pin->second.sent, true)) ++sent_;
        }
        if (!result->part.ok()) return to->Fail(result->part.status());
        const auto hand_over = [result](std::string& out) {
          out = out.empty() ? *std::move(result->part) : out + *result->part;
          return false;
        };
        to->Parts(result->part->size(),
                  std::make_unique<api::MadeParts>(hand_over, ServedBy(*state_.facts())));
      });
}

void StateSender::SendHead(const StatePart& head, api::Replier& replier) {
  std::string bytes;
  BeginStatePart(head, bytes);
  ReplyBytes(replier, bytes, ServedBy(*state_.facts()));
}

// Drops the transfer that is least likely to continue, if any is unlikely to.
void StateSender::MakeRoom(std::uint64_t fetcher) {
  for (auto& [id, pinned] : pinned_) pinned.superseded |= pinned.fetcher == fetcher;
  if (pinned_.size() < kServedMax) return;
  const auto yields_at = [fetcher](const Pins::value_type& pin) -> Time {
    const Pinned& pinned = pin.second;
    if (pinned.sent || (pinned.superseded && !pinned.resumes)) return pinned.asked_at;
    return pinned.asked_at + (pinned.resumes && pinned.fetcher != fetcher ? kStalledIdle : kIdle);
  };
  const auto first =
      std::min_element(pinned_.begin(), pinned_.end(),
                       [&](const auto& a, const auto& b) { return yields_at(a) < yields_at(b); });
  if (loop_.now() >= yields_at(*first)) Drop(first);
}

Micros StateSender::KeptFor(const Pinned& pinned) {
  if (pinned.engine != state_.store().engine().get()) return kReplacedKept;
  if (!pinned.resumes || pinned.sent || state_.facts()->condition.low_on_disk) return kKept;
  return pinned.files ? kTransferSilenceMax : kRowsKept;
}

void StateSender::DropUnused() {
  for (auto pin = pinned_.begin(); pin != pinned_.end();) {
    if (loop_.now() >= pin->second.asked_at + KeptFor(pin->second)) {
      pin = Drop(pin);
    } else {
      CheckSpace((pin++)->first);
    }
  }
  if (pinned_.empty()) return;
  timer_.At(loop_.now() + kReplacedKept / 2, [this] { DropUnused(); });
}

void StateSender::CheckSpace(std::uint64_t id) {
  Pinned& pinned = pinned_.at(id);
  if (!pinned.files || std::exchange(pinned.checking, true)) return;
  const auto needed = std::make_shared<bool>();
  worker_->Run([reader = pinned.reader, needed] { *needed = reader->HoldsNeededSpace(); },
               [this, id, needed] {
                 const auto pin = pinned_.find(id);
                 if (pin == pinned_.end()) return;
                 pin->second.checking = false;
                 if (!*needed) return;
                 COPPICE_LOG(kWarn, "the disk is nearly full: released the files of a snapshot");
                 rows_until_ = loop_.now() + kRowsAfterFullDisk;
                 Drop(pin);
               });
}

StateSender::Pins::iterator StateSender::Drop(Pins::iterator pin) {
  worker_->Run([reader = std::move(pin->second.reader)]() mutable { reader = nullptr; }, [] {});
  return pinned_.erase(pin);
}

}  // namespace coppice::node
