#include "client/session.h"

#include <algorithm>
#include <utility>

#include "client/renewer.h"
#include "client/rpc_calls.h"
#include "client/sweeper.h"

namespace coppice::client {

StatusOr<std::unique_ptr<Session>> Session::Open(Client& client, const SessionOptions& options,
                                                 const CallOptions& call) {
  Attempts attempts;
  const StatusOr<Lease> lease = options.lease == 0
                                    ? GrantLease(client, options.ttl_s, call, attempts)
                                    : RenewLease(client, options.lease, call, attempts);
  if (!lease.ok()) return lease.status();
  const std::vector<std::string> endpoints = client.endpoints();
  const auto answered = std::find(endpoints.begin(), endpoints.end(), attempts.endpoint);
  const KeepAlive::Start start{.sent_at = attempts.sent_at,
                               .ttl_s = lease->ttl_s,
                               .endpoint = static_cast<std::size_t>(answered - endpoints.begin()),
                               .endpoints = endpoints.size()};
  auto renewer = std::make_unique<Renewer>(client, lease->id, start);
  if (!renewer->started()) return ThreadRefused("renew the session");  // the lease will expire
  return std::unique_ptr<Session>(
      new Session(client, *lease, std::move(renewer), options.lease != 0));
}

Session::Session(Client& client, const Lease& lease, std::unique_ptr<Renewer> renewer, bool resumed)
    : client_(client),
      lease_(lease),
      renewer_(std::move(renewer)),
      sweeper_(std::make_unique<Sweeper>(client, renewer_->ended(), resumed)) {}

Session::~Session() {
  if (!closed_) Close().IgnoreError();
}

Status Session::status() const {
  return renewer_->status();
}

Micros Session::time_left() const {
  return renewer_->time_left();
}

Status Session::Wait(const WaitOptions& options) const {
  return renewer_->Wait(DeadlineOf(options), options.stop);
}

std::stop_token Session::ended() const {
  return renewer_->ended();
}

Status Session::Close(const CallOptions& options) {
  closed_ = true;
  renewer_->Stop();
  const Status revoked = RevokeLease(client_, lease_.id, options);
  return revoked.code() == StatusCode::kNotFound ? OkStatus() : revoked;
}

void Session::Orphan() {
  orphaned_ = true;
  closed_ = true;
  renewer_->Stop();
}

}  // namespace coppice::client
