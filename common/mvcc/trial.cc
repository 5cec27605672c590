#include "common/mvcc/trial.h"

#include <variant>

#include "common/mvcc/txn.h"

namespace coppice::mvcc {
namespace {

// A command that is done in vain, to see whether all the values that it needs are in memory: the
// state's effort is over if one is not. The operations of a transaction are all tried on the state
// before it.
class Trial final : public TxnWriter {
 public:
  Trial(const ReadState& state, bool wanted) : state_(state), wanted_(wanted) {}

  void Range(const RangeOp& op, RangeResult& /*out*/) override {
    if (wanted_) Read(op);
  }
  void Put(const PutOp& op, PutResult& /*out*/) override {
    if (op.ignore_value || (op.prev_kv && wanted_)) {
      Read({.range = KeyRange::FromWire(op.key, "")});
    }
  }
  void Delete(const DeleteOp& op, DeleteResult& /*out*/) override {
    if (op.prev_kv && wanted_) Read({.range = op.range});
  }

  void Run(const PutOp& op) {
    PutResult ignored;
    Put(op, ignored);
  }
  void Run(const DeleteOp& op) {
    DeleteResult ignored;
    Delete(op, ignored);
  }
  void Run(const TxnOp& op) {
    TxnRun run(state_, op);
    TxnResult ignored;
    if (run.Prepare() == Error::kNone && !state_.effort->over()) run.Execute(this, ignored);
  }
  void Run(const auto& /*op*/) {}  // the others need none

 private:
  void Read(const RangeOp& op) {
    RangeResult ignored;
    if (!state_.effort->over()) ReadRange(state_, op, ignored);
  }

  const ReadState state_;
  const bool wanted_;
};

}  // namespace

bool ReadsFromEngine(ReadState state, const Command& command, bool wanted) {
  constexpr std::int64_t kSteps = 40'000;  // about 2 ms; what needs more is better done elsewhere
  Effort effort(kSteps);
  state.effort = &effort;
  Trial trial(state, wanted);
  std::visit([&trial](const auto& op) { trial.Run(op); }, command);
  return effort.over();
}

}  // namespace coppice::mvcc
