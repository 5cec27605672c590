#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/rng.h"
#include "etcd/election.pb.h"
#include "test/sim/clients/record.h"
#include "test/sim/clients/shared.h"
#include "test/sim/ports.h"

namespace coppice::sim {

// LockLoop contends for kLockName with Lock or Campaign, as impatient clients do. Each call goes to
// any endpoint, and may time out or be canceled at any step. The loop retries with the same lease,
// repeats calls that have succeeded, and revokes its lease when it gives up.
// Thread: one. The world outlives it.
class LockLoop final : private CallEvents {
 public:
  LockLoop(ClientWorld& world, Shared& shared);
  LockLoop(const LockLoop&) = delete;
  LockLoop& operator=(const LockLoop&) = delete;

  void Start() { SendLater(Kind::kGrant, kSecond); }
  bool Settled() const { return ended_; }

 private:
  using Kind = LockCall::Kind;

  void OnMessage(std::string_view message) override { response_.append(message); }
  void OnEnd(const CallEnd& end) override;

  void SendLater(Kind kind, Micros delay_max);
  void Send(Kind kind);
  std::string RequestOf(Kind kind, std::string& path);
  Micros DrawPatience(Kind kind);
  void Done(const Status& status);
  Revision ReadAcquisition();
  void Continue(const Status& status);

  ClientWorld& world_;
  Shared& shared_;
  Rng rng_;
  std::int64_t lease_;
  Time lease_used_until_ = 0;
  bool campaigns_ = false;  // with this lease
  bool holds_ = false;
  v3electionpb::LeaderKey leader_;  // of a lock, only the key
  std::uint64_t proclamations_ = 0;
  LockCall* record_ = nullptr;  // the history's
  const LoginRecord* login_ = nullptr;
  std::unique_ptr<Call> call_;
  std::string response_;
  ClientWorld::TimerId cancel_ = 0;
  bool ended_ = false;
};

// ObserveLoop keeps an Observe stream of kLockName open, at one endpoint after the other.
// Thread: one. The world outlives it.
class ObserveLoop final : private CallEvents {
 public:
  ObserveLoop(ClientWorld& world, Shared& shared);
  ObserveLoop(const ObserveLoop&) = delete;
  ObserveLoop& operator=(const ObserveLoop&) = delete;

  void Start();

 private:
  void OnMessage(std::string_view message) override;
  void OnEnd(const CallEnd& /*end*/) override { call_.reset(); }

  ClientWorld& world_;
  Shared& shared_;
  Rng rng_;
  ObserveRecord* record_ = nullptr;  // the history's
  std::unique_ptr<Call> call_;
};

}  // namespace coppice::sim
