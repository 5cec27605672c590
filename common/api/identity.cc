#include "common/api/identity.h"

#include <utility>

#include "common/api/authenticator.h"
#include "common/auth/simple_token.h"
#include "common/base/free_memory.h"

namespace coppice::api {

Principal PrincipalOf(const rpc::Call& call) {
  // A longer token is invalid whether it is cut or not, and would not fit in an envelope.
  const std::string_view token = call.metadata().token.substr(0, 2 * auth::kTokenBytesMax);
  if (!token.empty()) return {.token = token};
  const std::string_view name = call.common_name();
  if (name.empty() || name.size() > auth::kNameBytesMax) return {};
  return {.name = name, .by = io::AuthenticatedBy::kCertificate};
}

Identity::Identity(Authenticator* authenticator, const rpc::Call& call)
    : authenticator_(authenticator), origin_(call.origin()) {
  Principal claimed = PrincipalOf(call);
  if (authenticator_ != nullptr) screened_ = authenticator_->Screen(claimed);
  token_ = claimed.token;
  name_ = claimed.name;
  by_ = claimed.by;
  // The token may expire before the call next needs it, so it is verified right away.
  if (!screened_) StartScreening();
  Pin();
}

void Identity::StartScreening() {
  if (waiting_ != nullptr) return;
  waiting_ = std::make_shared<decltype(waiting_)::element_type>();
  authenticator_->ScreenLater(
      token_, origin_, [weak = std::weak_ptr<void>(waiting_)] { return !weak.expired(); },
      [this](const StatusOr<Principal>& principal) { OnScreened(principal); });
}

void Identity::AfterScreening(std::function<void(const Status&)> done) {
  StartScreening();
  waiting_->push_back(std::move(done));
}

void Identity::OnScreened(const StatusOr<Principal>& principal) {
  Status status;
  if (principal.ok()) {
    token_ = std::string(principal->token);
    by_ = principal->by;
    screened_ = true;
    Pin();
  } else {
    status = MakeStatus(StatusCode::kUnavailable,
                        "coppice: too many tokens are waiting for a signature check; try again");
  }
  const auto waiting = std::move(waiting_);  // a callback may destroy this
  for (const auto& done : *waiting) done(status);
}

void Identity::Pin() {
  if (token_.empty() || authenticator_ == nullptr || !screened_) return;
  mvcc::Actor actor =
      authenticator_->ActorOf(authenticator_->rules(), {.token = token_, .by = by_});
  if (actor.kind != mvcc::Actor::Kind::kUser) return;
  in_use_ = authenticator_->Hold(token_);
  if (in_use_ == nullptr) return;
  FreeMemory(token_);
  name_ = std::move(actor.user);
  by_ = io::AuthenticatedBy::kToken;
  epoch_ = actor.epoch;
}

Principal Identity::principal() {
  Pin();
  return {token_, name_, by_, epoch_};
}

void Identity::SetCaller(Request& request) {
  request.principal = principal();
  request.origin = origin_;
}

const auth::Access& Identity::access() {
  static const auth::Access kUnrestricted;
  if (authenticator_ == nullptr) return kUnrestricted;
  const Principal caller = principal();
  return authenticator_->AccessOf(authenticator_->rules(), caller);
}

Status Identity::Refuse(mvcc::Error error, const char* method) {
  return authenticator_->Refuse(error, principal(), {method, 0, origin_});
}

}  // namespace coppice::api
