#include "loadgen/generator/workload.h"

#include <algorithm>

namespace coppice::loadgen {

MixedSource::MixedSource(const Options& options)
    : keys_(options.prefix, options.keys, options.distribution, options.seed),
      rng_(options.seed, 1),
      read_ratio_(ReadShare(options)),
      list_ratio_(ListShare(options)),
      list_keys_(options.list_keys),
      modes_(options.modes),
      remaining_(options.operations > 0 ? options.operations : UINT64_MAX) {}

bool MixedSource::Next(Op& op) {
  if (remaining_ == 0) return false;
  --remaining_;
  op.key = keys_.Draw();
  if (!Chance(read_ratio_)) {
    op.kind = OpKind::kPut;
    return true;
  }
  op.kind = OpKind::kGet;
  if (Chance(list_ratio_)) {  // the ranges do not overlap, like prefixes
    op.kind = OpKind::kList;
    op.key -= op.key % list_keys_;
    op.end_key = std::min(op.key + list_keys_, keys_.keys());
  }
  op.mode = modes_[next_mode_];
  next_mode_ = (next_mode_ + 1) % modes_.size();
  return true;
}

bool MixedSource::Chance(double share) {
  return share >= 1 || (share > 0 && rng_.Chance(share));
}

bool SweepSource::Next(Op& op) {
  if (next_ < end_) {
    op.key = next_++;
  } else if (!again_.empty()) {
    op.key = again_.back();
    again_.pop_back();
  } else {
    return false;
  }
  op.kind = kind_;
  op.mode = ReadMode::kLinearizable;
  return true;
}

}  // namespace coppice::loadgen
