#pragma once

#include <optional>
#include <stop_token>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "client/concurrency_types.h"
#include "client/key_ledger.h"

namespace coppice::client {

// Sweeper deletes the keys that a Session's KeyLedger suspects of being left behind. It stops when
// the session ends, because the keys then expire with the lease. Internal to the library.
//
// Thread: any. Starts a thread for the first such key, so that sweeps never delay a renewal.
class Sweeper {
 public:
  Sweeper(Client& client, std::stop_token ended, bool resumed)
      : client_(client), ended_(std::move(ended)), ledger_(resumed) {}
  // The session must have ended.
  ~Sweeper();
  Sweeper(const Sweeper&) = delete;
  Sweeper& operator=(const Sweeper&) = delete;

  // See KeyLedger.
  bool MustInherit(const std::string& usual);
  std::optional<std::string> Inherit(const std::string& usual,
                                     const std::vector<std::string>& keys);
  std::string Claim(const std::string& usual);
  void Keep(const std::string& usual, KeptKey kept);
  std::optional<KeptKey> TakeKept(const std::string& usual);
  void Release(const std::string& key, const KeyFate& fate);

 private:
  void WakeForSuspects() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Run();
  // Returns nothing if the session has ended.
  std::optional<std::string> AwaitKey();
  // Returns whether the key is absent now.
  bool Sweep(const std::string& key);

  Client& client_;
  const std::stop_token ended_;
  absl::Mutex mutex_;
  absl::CondVar changed_;
  KeyLedger ledger_ ABSL_GUARDED_BY(mutex_);
  std::thread thread_;  // started under mutex_
};

}  // namespace coppice::client
