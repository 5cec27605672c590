#include "common/node/reads/read_workers.h"

#include "common/api/errors.h"
#include "common/api/load/meter.h"
#include "common/base/check.h"
#include "common/base/mutant.h"

namespace coppice::node {
namespace {

std::unique_ptr<process::Host::Worker> MakeReadWorker(process::Host* host, io::Loop& loop,
                                                      const char* name) {
  if (host == nullptr) return nullptr;
  return host->MakeWorker(loop, name, process::Host::Urgency::kOneWaits);
}

Status NeverFits() {
  return MakeStatus(StatusCode::kResourceExhausted,
                    "this response must be built in memory and is larger than the memory budget: "
                    "paginate with a limit, or raise --memory-limit (or --memory-budget, if set)");
}

}  // namespace

// Job serves one read from the latest view at the time that it begins. That view is at least as new
// as the one that admitted the read. Thread: Work on a worker, the rest on the I/O loop.
class ReadWorkers::Job final : public SideJob {
 public:
  Job(ReadWorkers& workers, PendingReadPtr read, std::int64_t steps)
      : workers_(workers),
        read_(std::move(read)),
        steps_(steps),
        effort_(workers.loop_, workers.options_.memory, read_->activity.origin) {}

  LongEffort& effort() { return effort_; }
  bool IsAwaited() const override { return read_->replier->IsAwaited(); }
  void Cancel() override { effort_.Cancel(); }

  void Begin() override {
    view_ = source_.Pin();
    if (COPPICE_MUTANT(kLongReadOfThePast)) {
      if (workers_.previous_view_ == nullptr) workers_.previous_view_ = view_;
      std::swap(workers_.previous_view_, view_);
    }
    error_ = workers_.guard_.Check(*read_, *view_);
    served_ = source_.ServedFrom(*view_, *read_);
    // A survey has no consistency of its own to report.
    if (std::holds_alternative<Survey>(read_->body)) served_ = {.by = served_.by};
    header_ = source_.HeaderOf(*view_);
    began_ = workers_.loop_.now();
  }

  void Work() override {
    if (error_ == mvcc::Error::kNone) Read();
    if (!effort_.Settle()) cursor_ = nullptr;
    view_ = nullptr;
  }

  void Done() override {
    if (auth::IsRefusal(error_)) return workers_.guard_.Refuse(std::move(read_), error_);
    served_.work = workers_.loop_.now() - began_;
    if (!IsAwaited() && workers_.meter_ != nullptr) LogAbandoned();
    api::Replier& replier = *read_->replier;
    if (too_large_) return replier.Fail(api::TooLargeToSend());
    if (effort_.never_fits()) return replier.Fail(NeverFits());
    if (effort_.no_room()) return workers_.Add(std::move(read_), steps_, 2 * effort_.bytes());
    if (error_ != mvcc::Error::kNone) return replier.Fail(api::ToStatus(error_));
    if (effort_.over()) return;  // canceled
    if (cursor_ == nullptr) return SendResponse(replier);
    RangeParts::Answer answer{.cursor = std::move(cursor_), .served = served_, .beside = true};
    answer.memory = effort_.TakeMemory();
    workers_.SendInParts(*read_, header_, std::move(answer));
  }

 private:
  void Read() {
    if (const auto* range = read_->range()) return ReadRange(*range);
    if (const auto* txn = read_->txn()) return ReadTxn(*txn);
    error_ = std::get<Survey>(read_->body)(*view_, header_, effort_, response_);
  }

  void ReadRange(const mvcc::RangeOp& op) {
    cursor_ = source_.store.NewCursor(view_, op, &effort_);
    error_ = cursor_->error();
    if (error_ != mvcc::Error::kNone || effort_.over() || cursor_->bytes() > part_bytes_) return;
    const auto part_steps = static_cast<std::int64_t>(part_bytes_ / 1024);
    std::string kvs;
    while (cursor_->Next(part_bytes_, kvs) && effort_.Spend(part_steps)) {
    }
    error_ = cursor_->error();  // a value that is not in memory may not be readable
    if (error_ != mvcc::Error::kNone) return;
    const api::RangeResponse whole(header_, kvs, cursor_->more(), cursor_->count());
    for (const std::string_view piece : whole.pieces()) response_ += piece;
    cursor_ = nullptr;
  }

  void ReadTxn(const mvcc::TxnOp& txn) {
    mvcc::TxnResult result;
    error_ = source_.store.ReadTxn(*view_, txn, result, &effort_);
    if (error_ != mvcc::Error::kNone || effort_.over()) return;
    served_.keys = static_cast<std::uint64_t>(KeysOf(txn));
    effort_.Copied(effort_.bytes());  // the response is a copy
    if (effort_.Settle()) too_large_ = !api::EncodeTxn(header_, result, response_);
  }

  // As for a write, a transaction counts with its larger branch.
  std::int64_t KeysOf(const mvcc::TxnOp& txn) const {
    std::int64_t keys = std::max(KeysOf(txn.success), KeysOf(txn.failure));
    for (const mvcc::Compare& compare : txn.compares) {
      keys += source_.store.Estimate(*view_, mvcc::RangeOp{.range = compare.range}).keys;
    }
    return keys;
  }

  std::int64_t KeysOf(const std::vector<mvcc::Op>& branch) const {
    std::int64_t keys = 0;
    for (const mvcc::Op& op : branch) {
      if (const auto* range = std::get_if<mvcc::RangeOp>(&op)) {
        keys += source_.store.Estimate(*view_, *range).keys;
      } else if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnOp>>(&op)) {
        keys += KeysOf(**nested);
      }
    }
    return keys;
  }

  // A large response is sent at the client's pace, although it is already in memory.
  void SendResponse(api::Replier& replier) {
    if (response_.size() <= part_bytes_) {
      const std::string_view piece = response_;
      return replier.Ok({&piece, 1}, served_);
    }
    struct Whole {
      std::string bytes;
      WholeMemory memory;
      std::size_t sent = 0;
    };
    const auto whole = std::make_shared<Whole>(Whole{std::move(response_), effort_.TakeMemory()});
    auto next = [whole, part = part_bytes_](std::string& out) {
      const std::size_t size = std::min(part, whole->bytes.size() - whole->sent);
      out.append(whole->bytes, whole->sent, size);
      whole->sent += size;
      return whole->sent < whole->bytes.size();
    };
    replier.Parts(whole->bytes.size(), std::make_unique<api::MadeParts>(next, served_));
  }

  void LogAbandoned() {
    load::SlowRequest slow{.method = read_->activity.what,
                           .origin = read_->activity.origin,
                           .took = workers_.loop_.now() - read_->admitted,
                           .work = served_.work,
                           .keys = served_.keys,
                           .bytes_in = read_->activity.bytes,
                           .served_by = served_.by};
    if (const auto* range = read_->range()) {
      slow.key = range->range.begin;
      slow.range_end = range->range.end;
    }
    workers_.meter_->LogAbandoned(slow, read_->principal);
  }

  ReadWorkers& workers_;
  const ReadSource& source_ = workers_.source_;
  const std::size_t part_bytes_ = workers_.options_.tuning.read_part_bytes;
  PendingReadPtr read_;
  const std::int64_t steps_;
  LongEffort effort_;
  mvcc::ViewPtr view_;
  api::Served served_;
  api::ResponseHeader header_;
  Time began_ = 0;
  mvcc::Error error_ = mvcc::Error::kNone;
  bool too_large_ = false;
  std::unique_ptr<mvcc::RangeCursor> cursor_;  // the result of a large range
  std::string response_;                       // the result of any other read
};

ReadWorkers::ReadWorkers(io::Loop& loop, const Options& options, const ReadSource& source,
                         const ReadGuard& guard)
    : loop_(loop),
      options_(options),
      source_(source),
      guard_(guard),
      short_jobs_(loop, MakeReadWorker(options.host, loop, "reads")),
      long_jobs_(loop, MakeReadWorker(options.host, loop, "long-reads")) {}

void ReadWorkers::Add(PendingReadPtr read, std::int64_t steps, std::size_t reserve) {
  COPPICE_CHECK(options_.host != nullptr, "long reads need a thread");
  const io::Origin client = read->activity.origin;
  SideWork& jobs = steps < kLongSteps ? short_jobs_ : long_jobs_;
  api::Replier& replier = *read->replier;
  auto job = std::make_unique<Job>(*this, std::move(read), steps);
  if (reserve == 0) return jobs.Add(std::move(job), client, steps);
  while (!reserving_.empty() && !reserving_.front()->IsAwaited()) reserving_.pop_front();
  LongEffort& effort = job->effort();
  const auto it = reserving_.insert(reserving_.end(), std::move(job));
  const auto start = [this, it, &jobs, client, steps] {
    jobs.Add(std::move(*it), client, steps);
    reserving_.erase(it);
  };
  if (effort.Reserve(reserve, start, [&replier] { replier.ExtendDeadline(); })) start();
}

void ReadWorkers::SendInParts(PendingRead& read, const api::ResponseHeader& header,
                              RangeParts::Answer answer) {
  const mvcc::RangeCursor& cursor = *answer.cursor;
  const api::RangeResponse response(header, {}, cursor.more(), cursor.count());
  const std::size_t total = response.prefix().size() + cursor.bytes() + response.suffix().size();
  answer.prefix = response.prefix();
  answer.suffix = response.suffix();
  answer.client = read.activity.origin;
  read.replier->Parts(
      total, std::make_unique<RangeParts>(loop_, short_jobs_, std::move(answer), options_.tuning));
}

}  // namespace coppice::node
