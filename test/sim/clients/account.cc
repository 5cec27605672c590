#include "test/sim/clients/account.h"

#include <fmt/format.h>

#include <utility>

#include "common/api/errors.h"
#include "etcd/rpc.pb.h"

namespace coppice::sim {
namespace {

constexpr Micros kLoginTimeout = kSecond;
constexpr Micros kLoginPause = 200 * kMillisecond;  // after a refusal

}  // namespace

std::string PasswordOf(std::string_view user, bool second) {
  return fmt::format("{}-{}", user, second ? 2 : 1);
}

Account::Account(ClientWorld& world, Shared& shared, std::string user, Rng rng)
    : world_(world), shared_(shared), user_(std::move(user)), rng_(rng) {}

const LoginRecord* Account::Pick() {
  if (is_root() || earlier_.empty()) return current_;
  if (rng_.Chance(0.04)) LogIn(/*with_token=*/rng_.Chance(0.85));
  return rng_.Chance(0.03) ? earlier_[rng_.Below(earlier_.size())] : current_;
}

bool Account::OnError(const LoginRecord* used, std::string_view error) {
  const mvcc::Error refusal = RefusalIn(error);
  if (refusal != mvcc::Error::kUserEmpty && refusal != mvcc::Error::kInvalidToken) return false;
  if (used == current_) LogIn();
  return true;
}

void Account::LogIn(bool with_token) {
  if (call_ != nullptr || world_.LocalNow() < retry_at_) return;
  const auto endpoint = rng_.Below(world_.endpoints().size());
  attempt_ = shared_.history.logins.emplace_back(std::make_unique<LoginRecord>()).get();
  attempt_->user = user_;
  attempt_->password = PasswordOf(user_, second_password_);
  attempt_->endpoint = world_.endpoints()[endpoint].name;
  attempt_->invoke = world_.TrueNow();
  etcdserverpb::AuthenticateRequest request;
  request.set_name(user_);
  request.set_password(attempt_->password);
  CallOptions options;
  options.path = "/etcdserverpb.Auth/Authenticate";
  options.timeout = kLoginTimeout;
  if (with_token && current_ != nullptr) options.token = current_->token;
  call_ = world_.Open(static_cast<int>(endpoint), options, *this);
  call_->Send(request.SerializeAsString());
  call_->HalfClose();
}

void Account::OnMessage(std::string_view message) {
  etcdserverpb::AuthenticateResponse response;
  if (response.ParseFromString(std::string(message))) attempt_->token = response.token();
}

void Account::OnEnd(const CallEnd& end) {
  attempt_->end = world_.TrueNow();
  attempt_->status = end.status;
  shared_.Mix(attempt_->token);
  if (end.status.ok()) {
    if (current_ == nullptr || current_->token != attempt_->token) earlier_.push_back(attempt_);
    current_ = attempt_;
  } else if (end.status == api::ToStatus(api::EtcdError::kAuthNotEnabled)) {
    current_ = nullptr;
  } else if (end.status == api::ToStatus(api::EtcdError::kAuthFailed)) {
    second_password_ = !second_password_;
    retry_at_ = world_.LocalNow() + kLoginPause;
  }
  call_.reset();
}

const LoginRecord* Authorize(Account* account, CallOptions& options) {
  const LoginRecord* const login = account == nullptr ? nullptr : account->Pick();
  options.token = login == nullptr ? "" : login->token;
  return login;
}

}  // namespace coppice::sim
