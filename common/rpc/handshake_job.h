#pragma once

#include <memory>
#include <utility>

#include "common/io/newcomer_work.h"
#include "common/rpc/socket.h"

namespace coppice::rpc {

// HandshakeJob is one step of a client's TLS handshake. The client's bytes stay in the kernel until
// the job begins, and its socket may close at any time.
class HandshakeJob final : public io::NewcomerWork::Job {
 public:
  explicit HandshakeJob(std::weak_ptr<Socket> socket) : socket_(std::move(socket)) {}

  bool IsAwaited() const override {
    const auto socket = Open();
    return socket != nullptr && !socket->stream().PeerHasClosed();
  }
  void Begin() override {
    if (const auto socket = Open()) step_ = socket->stream_.BeginHandshakeStep();
  }
  void Work() override { step_.Run(); }
  void Done() override {
    if (const auto socket = Open()) socket->EndHandshakeStep(step_);
  }
  void Drop() override {
    if (const auto socket = Open()) socket->Fail("closed before its handshake");
  }

 private:
  std::shared_ptr<Socket> Open() const {
    auto socket = socket_.lock();
    return socket != nullptr && socket->stream().is_open() ? socket : nullptr;
  }

  const std::weak_ptr<Socket> socket_;
  io::Stream::HandshakeStep step_;
};

}  // namespace coppice::rpc
