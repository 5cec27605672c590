#pragma once

#include <functional>
#include <string_view>
#include <utility>
#include <vector>

#include "common/io/loop.h"
#include "common/rpc/client.h"
#include "etcd/rpc.pb.h"
#include "loadgen/generator/login.h"
#include "loadgen/generator/read_modes.h"
#include "loadgen/generator/wire.h"

namespace coppice::loadgen {

// RangeCall makes Range calls before a run, one at a time, as the first user and on a connection
// of its own. Thread: the loop's.
class RangeCall final : public rpc::ClientConnection::Observer {
 public:
  // `done` follows each call. It also gets the error if the connection fails or is lost.
  RangeCall(io::Loop& loop, std::function<void(const Status&)> done)
      : done_(std::move(done)), connection_(loop) {}

  // Connects and sends the first request. All calls have this metadata and timeout.
  void Start(const Options& options, const Endpoint& target, std::vector<rpc::Header> metadata,
             Micros timeout, const etcdserverpb::RangeRequest& request) {
    for (rpc::Header& token : TokenMetadata(options, 0)) metadata.push_back(std::move(token));
    headers_ = connection_.Prepare(kRangePath, metadata, timeout);
    connection_.Connect(
        target.host, target.port,
        [this, request](const Status& status) { status.ok() ? Send(request) : done_(status); },
        options.filter);
  }

  void Send(const etcdserverpb::RangeRequest& request) {
    parsed_ = false;
    served_ = {};
    if (connection_.Unary(headers_, request.SerializeAsString(), 0, *this) >= 0) return;
    done_(MakeStatus(StatusCode::kUnavailable, "the connection was closed"));
  }

  const etcdserverpb::RangeResponse& reply() const { return reply_; }
  const ServedAs& served() const { return served_; }

  void OnMessage(std::uint64_t /*tag*/, std::string_view message) override {
    parsed_ = reply_.ParseFromArray(message.data(), static_cast<int>(message.size()));
  }
  void OnTrailer(std::uint64_t /*tag*/, std::string_view name, std::string_view value) override {
    served_.OnTrailer(name, value);
  }
  void OnFinish(std::uint64_t /*tag*/, const Status& status) override {
    done_(!status.ok() || parsed_ ? status
                                  : MakeStatus(StatusCode::kDataLoss, "the reply is malformed"));
  }

 private:
  std::function<void(const Status&)> done_;
  etcdserverpb::RangeResponse reply_;
  bool parsed_ = false;
  ServedAs served_;
  rpc::ClientConnection::Template headers_ = 0;
  rpc::ClientConnection connection_;
};

}  // namespace coppice::loadgen
