#include "voter/bootstrap/boot.h"

#include <algorithm>
#include <utility>

#include "common/mvcc_types/stamp_entry.h"
#include "common/state/machine.h"

namespace coppice::voter {

void BootLog::Replay(const EntryPtr& entry) {
  if (terms_.empty() || terms_.back().term != entry->term()) {
    terms_.push_back({entry->index(), entry->term()});
  }
  window_.push_back(entry);
  bytes_ += entry->record().size();
  while (bytes_ > window_bytes_ && window_[begin_]->index() <= std::max(applied_, commit_)) {
    if (window_[begin_]->index() > applied_) NoteLandmark(window_[begin_]);
    bytes_ -= window_[begin_]->record().size();
    window_[begin_++].reset();
  }
  if (begin_ > window_.size() / 2) {
    window_.erase(window_.begin(), window_.begin() + static_cast<std::ptrdiff_t>(begin_));
    begin_ = 0;
  }
}

// Raft and RaftLog::NoteEntries need the newest entry of each of these kinds.
void BootLog::NoteLandmark(const EntryPtr& entry) {
  using Kind = bool (*)(const Entry&);
  const Kind configuration = [](const Entry& e) { return e.kind() == RecordKind::kConfiguration; };
  for (const Kind is : {configuration, state::ChangesLeasedPrefixes, state::ChangesAttachment,
                        mvcc::IsStampEntry}) {
    if (!is(*entry)) continue;
    std::erase_if(landmarks_, [is](const EntryPtr& older) { return is(*older); });
    landmarks_.push_back(entry);
  }
}

raft::BootState BootLog::Finish(const wal::Recovered& recovered,
                                raft::Configuration configuration) {
  raft::BootState boot;
  boot.hard_state.term = recovered.hard_state.term;
  boot.hard_state.vote = recovered.hard_state.vote;
  // A crash may have come after a later term's state was taken, and before that term was written.
  if (applied_term_ > boot.hard_state.term) {
    boot.hard_state.term = applied_term_;
    boot.hard_state.vote = NodeId(0);
  }
  // A torn tail may have taken what the hint speaks of; what is applied was committed.
  boot.hard_state.commit =
      std::min(std::max(recovered.hard_state.commit, applied_), recovered.last_index);
  boot.configuration = std::move(configuration);
  boot.last_index = recovered.last_index;
  boot.terms = std::move(terms_);
  boot.window.assign(window_.begin() + static_cast<std::ptrdiff_t>(begin_), window_.end());
  boot.landmarks = std::move(landmarks_);
  boot.applied = applied_;
  if (recovered.first_index > Index(1)) BeginAt(recovered.first_index, boot);
  return boot;
}

// Raft has to know the term of the last entry that is not in its log. The state has it if it ends
// there; else the oldest entry that is left serves as that one.
void BootLog::BeginAt(Index first_index, raft::BootState& boot) const {
  boot.snapshot_index = first_index - 1;
  boot.snapshot_term = applied_term_;
  if (applied_ == boot.snapshot_index) return;
  boot.snapshot_index = first_index;
  boot.snapshot_term = boot.terms.front().term;
  const bool alone = first_index == boot.last_index ||
                     (boot.terms.size() > 1 && boot.terms[1].first == first_index + 1);
  if (alone) {
    boot.terms.erase(boot.terms.begin());
  } else {
    boot.terms.front().first = first_index + 1;
  }
  if (!boot.window.empty() && boot.window.front()->index() == first_index) {
    boot.window.erase(boot.window.begin());
  }
}

bool CommitThrough(Index index, Term term, raft::BootState& boot) {
  if (index <= boot.applied || index > boot.last_index) return false;
  const auto run = std::find_if(boot.terms.rbegin(), boot.terms.rend(),
                                [index](const raft::TermRun& each) { return each.first <= index; });
  if (run == boot.terms.rend() || run->term != term) return false;
  boot.hard_state.commit = std::max(boot.hard_state.commit, index);
  return true;
}

}  // namespace coppice::voter
