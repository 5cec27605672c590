// The part of Reads that runs on worker threads (docs/internals/adr/0016-long-reads.md).
#include <algorithm>
#include <utility>

#include "common/api/errors.h"
#include "common/api/load/meter.h"
#include "common/base/check.h"
#include "common/base/mutant.h"
#include "common/node/reads/pending_read.h"
#include "common/node/reads/reads.h"
#include "common/node/requests/long_read.h"

namespace coppice::node {
namespace {

Status NeverFits() {
  return MakeStatus(StatusCode::kResourceExhausted,
                    "this response must be built in memory and is larger than the memory budget: "
                    "paginate with a limit, or raise --memory-limit (or --memory-budget, if set)");
}

}  // namespace

// A read beside the loop, from the view that is the newest as it begins: that is at least as new as
// the one by which it was admitted.
class Reads::LongRead final : public SideJob {
 public:
  LongRead(Reads& reads, PendingPtr read, std::int64_t steps)
      : reads_(reads),
        read_(std::move(read)),
        steps_(steps),
        effort_(reads.io_loop_, reads.options_.memory, read_->activity.origin) {}

  LongEffort& effort() { return effort_; }
  bool IsAwaited() const override { return read_->replier->IsAwaited(); }
  void Cancel() override { effort_.Cancel(); }

  void Begin() override {
    view_ = reads_.store_.Pin(reads_.options_.loop);
    if (COPPICE_MUTANT(kLongReadOfThePast)) {
      if (reads_.past_ == nullptr) reads_.past_ = view_;
      std::swap(reads_.past_, view_);
    }
    refusal_ = reads_.Check(*read_, *view_);
    served_ = reads_.ServedFrom(*view_, *read_);
    // Nobody asked how fresh its view has to be.
    if (std::holds_alternative<Survey>(read_->body)) served_ = {.by = served_.by};
    header_ = reads_.HeaderOf(view_->revision, view_->term);
    began_ = reads_.io_loop_.now();
  }

  void Work() override {
    if (refusal_ != mvcc::Error::kNone) {
      error_ = refusal_;
    } else if (const auto* range = std::get_if<mvcc::RangeOp>(&read_->body)) {
      ReadRange(*range);
    } else if (const auto* txn = std::get_if<mvcc::TxnOp>(&read_->body)) {
      ReadTxn(*txn);
    } else {
      error_ = std::get<Survey>(read_->body)(*view_, header_, effort_, response_);
    }
    if (!effort_.Settle()) cursor_ = nullptr;
    view_ = nullptr;
  }

  void Done() override {
    if (auth::IsRefusal(error_)) return reads_.Refuse(std::move(read_), error_);
    served_.work = reads_.io_loop_.now() - began_;
    if (!IsAwaited() && reads_.meter_ != nullptr) LogAbandoned();
    api::Replier& replier = *read_->replier;
    if (too_large_) return replier.Fail(api::TooLargeToSend());
    if (effort_.never_fits()) return replier.Fail(NeverFits());
    if (effort_.no_room()) return reads_.ServeBeside(std::move(read_), steps_, 2 * effort_.bytes());
    if (error_ != mvcc::Error::kNone) return replier.Fail(api::ToStatus(error_));
    if (effort_.over()) return;  // canceled
    if (cursor_ != nullptr) {
      RangeParts::Answer answer{.cursor = std::move(cursor_), .served = served_};
      answer.memory = effort_.TakeMemory();
      answer.beside = true;
      return reads_.SendParts(*read_, header_, std::move(answer));
    }
    if (response_.size() <= reads_.options_.tuning.read_part_bytes) {
      const std::string_view piece = response_;
      return replier.Ok({&piece, 1}, served_);
    }
    SendWhole(replier);
  }

 private:
  void LogAbandoned() {
    load::SlowRequest slow{.method = read_->activity.what,
                           .origin = read_->activity.origin,
                           .took = reads_.io_loop_.now() - read_->admitted,
                           .work = served_.work,
                           .keys = served_.keys,
                           .bytes_in = read_->activity.bytes,
                           .served_by = served_.by};
    if (const auto* range = std::get_if<mvcc::RangeOp>(&read_->body)) {
      slow.key = range->range.begin;
      slow.range_end = range->range.end;
    }
    reads_.meter_->LogAbandoned(slow, read_->principal);
  }

  // A response that is in memory leaves at the client's pace as well.
  void SendWhole(api::Replier& replier) {
    struct Whole {
      std::string bytes;
      WholeMemory memory;
      std::size_t given = 0;
    };
    const auto whole = std::make_shared<Whole>();
    whole->bytes = std::move(response_);
    whole->memory = effort_.TakeMemory();
    auto next = [whole, part = reads_.options_.tuning.read_part_bytes](std::string& out) {
      const std::size_t size = std::min(part, whole->bytes.size() - whole->given);
      out.append(whole->bytes, whole->given, size);
      whole->given += size;
      return whole->given < whole->bytes.size();
    };
    replier.Parts(whole->bytes.size(), std::make_unique<api::MadeParts>(next, served_));
  }

  void ReadRange(const mvcc::RangeOp& op) {
    cursor_ = reads_.store_.NewCursor(view_, op, &effort_);
    error_ = cursor_->error();
    const std::size_t part = reads_.options_.tuning.read_part_bytes;
    if (error_ != mvcc::Error::kNone || effort_.over() || cursor_->bytes() > part) return;
    std::string kvs;
    while (cursor_->Next(part, kvs) && effort_.Spend(static_cast<std::int64_t>(part / 1024))) {
    }
    error_ = cursor_->error();  // a value that is not in memory may not be readable
    if (error_ != mvcc::Error::kNone) return;
    const api::RangeResponse whole(header_, kvs, cursor_->more(), cursor_->count());
    for (const std::string_view piece : whole.pieces()) response_ += piece;
    cursor_ = nullptr;
  }

  void ReadTxn(const mvcc::TxnOp& txn) {
    mvcc::TxnResult result;
    error_ = reads_.store_.ReadTxn(*view_, txn, result, &effort_);
    if (error_ != mvcc::Error::kNone || effort_.over()) return;
    served_.keys = static_cast<std::uint64_t>(KeysOf(txn));
    effort_.Copied(effort_.bytes());  // the response is a copy
    if (effort_.Settle()) too_large_ = !api::EncodeTxn(header_, result, response_);
  }

  // As for a write, a transaction counts with its larger branch.
  std::int64_t KeysOf(const mvcc::TxnOp& txn) const {
    std::int64_t keys = std::max(KeysOf(txn.success), KeysOf(txn.failure));
    for (const mvcc::Compare& compare : txn.compares) {
      keys += reads_.store_.Estimate(*view_, mvcc::RangeOp{.range = compare.range}).keys;
    }
    return keys;
  }

  std::int64_t KeysOf(const std::vector<mvcc::Op>& branch) const {
    std::int64_t keys = 0;
    for (const mvcc::Op& op : branch) {
      if (const auto* range = std::get_if<mvcc::RangeOp>(&op)) {
        keys += reads_.store_.Estimate(*view_, *range).keys;
      } else if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnOp>>(&op)) {
        keys += KeysOf(**nested);
      }
    }
    return keys;
  }

  Reads& reads_;
  PendingPtr read_;
  const std::int64_t steps_;
  LongEffort effort_;
  mvcc::ViewPtr view_;
  api::Served served_;
  Time began_ = 0;
  api::ResponseHeader header_;
  mvcc::Error refusal_ = mvcc::Error::kNone;
  mvcc::Error error_ = mvcc::Error::kNone;
  bool too_large_ = false;
  std::unique_ptr<mvcc::RangeCursor> cursor_;  // of a range that is large
  std::string response_;                       // else
};

void Reads::ServeBeside(PendingPtr read, std::int64_t steps, std::size_t reserve) {
  COPPICE_CHECK(options_.host != nullptr, "long reads need a thread");
  const io::Origin client = read->activity.origin;
  SideWork& side = steps < kLongSteps ? side_ : long_side_;
  api::Replier& replier = *read->replier;
  auto job = std::make_unique<LongRead>(*this, std::move(read), steps);
  if (reserve == 0) return side.Add(std::move(job), client, steps);
  while (!reserving_.empty() && !reserving_.front()->IsAwaited()) reserving_.pop_front();
  LongEffort& effort = job->effort();
  const auto it = reserving_.insert(reserving_.end(), std::move(job));
  const auto start = [this, it, &side, client, steps] {
    side.Add(std::move(*it), client, steps);
    reserving_.erase(it);
  };
  if (effort.Reserve(reserve, start, [&replier] { replier.ExtendDeadline(); })) start();
}

}  // namespace coppice::node
