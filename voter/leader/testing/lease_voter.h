#pragma once

#include <optional>
#include <span>

#include "voter/leader/lessor.h"

namespace coppice::voter {

// LeaseVoter has a voter's LeaseAges, and a Lessor for each term in which it leads.
class LeaseVoter {
 public:
  LeaseVoter(const mvcc::Store& store, Micros election_timeout, Micros round_interval = kSecond)
      : store_(store),
        election_timeout_(election_timeout),
        ages_(election_timeout, round_interval) {}

  // For the next step, in which the voter must lead.
  void Ask(std::span<const Lessor::Question> questions) {
    asked_.insert(asked_.end(), questions.begin(), questions.end());
  }
  void SetRoundTrip(Micros round_trip) { round_trip_ = round_trip; }
  void SetAppliedTerm(Term term) { term_ = term; }
  void SnapshotInstalled() { ages_.Reset(); }
  void Applied(Time now, std::span<const mvcc::LeaseChange> changes, Lessor::Output& out) {
    ages_.Applied(now, changes);
    if (lessor_) lessor_->Applied(now, changes, out);
  }
  void Step(Time now, bool leads, Time confirmed_at, Lessor::Output& out) {
    if (lessor_ && !leads) {
      lessor_->StepDown(out);
      lessor_.reset();
    }
    if (!lessor_ && leads) lessor_.emplace(now, store_, ages_, election_timeout_);
    ages_.Step(now, confirmed_at, term_, round_trip_);
    if (!lessor_) return;
    for (const Lessor::Question& question : asked_) lessor_->Take(now, question, out);
    asked_.clear();
    lessor_->Step(now, confirmed_at, out);
  }
  bool WaitsForRound() const { return lessor_ && lessor_->WaitsForRound(); }

 private:
  const mvcc::Store& store_;
  const Micros election_timeout_;
  LeaseAges ages_;
  std::optional<Lessor> lessor_;
  std::vector<Lessor::Question> asked_;
  Micros round_trip_ = 0;
  Term term_;
};

}  // namespace coppice::voter
