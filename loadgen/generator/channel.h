#pragma once

#include <array>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/io/loop.h"
#include "common/rpc/client.h"
#include "loadgen/generator/login.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// One connection to a target, made anew (to the next target) when it is lost. Thread: the loop's.
class Channel {
 public:
  using Observer = rpc::ClientConnection::Observer;
  using CallHandle = rpc::ClientConnection::CallHandle;
  struct Read {
    ReadMode mode = ReadMode::kLinearizable;
    Revision session = 0;  // a minimum revision besides the run's
    bool named = false;    // name even the consistency that the probe found to be the default
  };

  // `first` is the target it begins with, and selects its user. `on_state`: OK when connected, else
  // why not; outlives the channel.
  Channel(io::Loop& loop, const Options& options, std::size_t first,
          std::function<void(const Status&)> on_state);
  ~Channel();
  Channel(const Channel&) = delete;
  Channel& operator=(const Channel&) = delete;

  void Connect();
  // Takes requests: connected, not logging in, and the server is not going away.
  bool usable() const { return connected_ && !logging_in_ && connection_->connected(); }
  const Endpoint& target() const { return options_.targets[target_ % options_.targets.size()]; }

  // False: not connected; nothing will be heard.
  bool Put(std::string_view message, std::uint64_t tag, Observer& observer);
  bool Get(const Read& read, std::string_view message, std::uint64_t tag, Observer& observer);
  CallHandle Watch(std::uint64_t tag, Observer& observer);  // -1: not connected
  void Send(CallHandle call, std::string_view message) { connection_->Send(call, message); }
  void Cancel(CallHandle call) { connection_->Cancel(call); }

  // Takes a call's error, and logs in again if the token caused it. `on_state` follows the login.
  // Returns whether a new token is on its way.
  bool RenewToken(const Status& status);

 private:
  // Templates of reads are indexed by ReadMode. This one names no consistency.
  static constexpr std::size_t kUnnamed = kReadModes.size();

  void Prepare();
  void OnState(const Status& status);
  void Retry();
  void ApplyToken();
  void OnLogin(const StatusOr<std::string>& token);

  io::Loop& loop_;
  const Options& options_;
  std::size_t target_;
  const std::size_t user_;
  std::vector<rpc::Header> token_;  // the metadata; empty without --user
  Login login_;
  bool logging_in_ = false;
  io::Loop::TimerId resume_ = 0;
  std::function<void(const Status&)> on_state_;
  std::unique_ptr<rpc::ClientConnection> connection_;
  rpc::ClientConnection::Template put_ = 0;
  rpc::ClientConnection::Template authenticate_ = 0;
  rpc::ClientConnection::Template watch_ = 0;
  std::array<rpc::ClientConnection::Template, kUnnamed + 1> get_{};
  std::array<rpc::ClientConnection::Template, kUnnamed + 1> get_in_session_{};
  bool sends_metadata_ = false;
  bool names_linearizable_ = false;
  std::uint64_t linearizable_reads_ = 0;  // unnamed ones, on this connection
  io::Loop::TimerId retry_ = 0;
  bool connected_ = false;
};

}  // namespace coppice::loadgen
