#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <string>
#include <string_view>

#include "common/base/rng.h"
#include "etcd/election.pb.h"
#include "test/sim/clients/patient_calls.h"

namespace coppice::sim {

// Patient is a client of one node of the core. It makes each kind of call in turn, in rounds, on
// keys and leases of its own. Thread: one.
class Patient {
 public:
  struct Options {
    std::uint64_t seed = 0;
    int number = 0;  // unique in a run
    int endpoint = 0;
    // If it differs, `endpoint` applies slowly, and gets only the calls that go through the leader.
    int healthy = 0;
    Micros update_period = 0;  // of a holder that keeps updating its key
  };

  Patient(const PatientWorld& world, const Options& options);

  void Start();
  // It begins no further round.
  void Stop() { stopped_ = true; }
  bool idle() const { return !in_round_; }
  // Instead of Start. A LeaseRevoke times out at `paused`, which `pause` stops for `time`. The
  // client revokes the lease elsewhere, grants its ID again and takes a lock, which must survive.
  void RevokeLate(int paused, Micros time, std::function<void()> pause);

 private:
  using Ask = PatientCalls::Ask;
  using Reply = PatientCalls::Reply;

  void BeginRound();
  // Each step calls Next when it is done.
  void Add(std::function<void()> step) { steps_.push_back(std::move(step)); }
  void AddCall(Ask ask, PatientCalls::Then then = nullptr);
  void Next();

  void AddReads();
  void AddNamespaceCheck();
  void Watch();
  void Acquire(bool campaigns);
  void Release(bool campaigns);
  void KeepUpdating(const Ask& update);

  Ask Put(int endpoint) const;
  Ask Get(const std::string& key) const;
  Ask Grant() const;
  Ask KeepAlive() const;
  Ask Revoke(int endpoint) const;
  bool at_slow_node() const { return options_.endpoint != options_.healthy; }

  const PatientWorld& world_;
  const Options options_;
  const std::string key_;
  Rng rng_;
  std::deque<std::function<void()>> steps_;
  bool in_round_ = false;
  bool stopped_ = false;
  bool confined_ = false;  // this round uses the namespace
  std::int64_t lease_;
  Revision written_ = 0;            // by this round's put
  v3electionpb::LeaderKey leader_;  // of a lock, only the key
  bool acquired_once_ = false;      // no other attempt can still create that key
  bool updating_ = false;
  bool revoked_once_ = false;  // no other attempt of that revocation can still arrive
  PatientCalls calls_;
};

// Crowd is many clients with wrong passwords at one node. Each gives its login up after 1.5 s, and
// tries again at once. Thread: one.
class Crowd {
 public:
  Crowd(const PatientWorld& world, int endpoint, int size);

 private:
  void Try(int client);

  const PatientWorld& world_;
  const int endpoint_;
  PatientCalls calls_;
};

}  // namespace coppice::sim
