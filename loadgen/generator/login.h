#pragma once

#include <cstddef>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "common/rpc/client.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// Returns the number of the user that a connection belongs to.
std::size_t UserOf(const Options& options, std::size_t connection);
std::string UserName(const Options& options, std::size_t user);
// Returns the metadata with the token of a connection's user, or nothing without --user.
std::vector<rpc::Header> TokenMetadata(const Options& options, std::size_t connection);

// Logs in every user at the first target, so that password hashing is not part of the measurement.
// Blocks, and returns the tokens by user. They are empty if authentication is disabled.
StatusOr<std::vector<std::string>> LogInAll(const Options& options);

// Login makes one Authenticate call at a time. Thread: the connection's loop.
class Login final : public rpc::ClientConnection::Observer {
 public:
  using Done = std::function<void(const StatusOr<std::string>& token)>;
  explicit Login(Done done) : done_(std::move(done)) {}

  // For one call, and for retries while the server is busy or has no leader.
  static constexpr Micros kTimeout = 15 * kSecond;

  static rpc::ClientConnection::Template Prepare(rpc::ClientConnection& connection,
                                                 Micros timeout = kTimeout);
  // Returns false if the call could not be started; `done` is then not called.
  bool Start(rpc::ClientConnection& connection, rpc::ClientConnection::Template headers,
             const Options& options, std::size_t user);

  void OnMessage(std::uint64_t tag, std::string_view message) override;
  void OnFinish(std::uint64_t tag, const Status& status) override;

 private:
  Done done_;
  std::string token_;
};

}  // namespace coppice::loadgen
