#include "common/ui/login.h"

#include <cstdint>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/api/authenticator.h"
#include "common/api/methods.h"
#include "common/api/own_request.h"
#include "common/base/coding.h"

namespace coppice::ui {
namespace {

// PageLogin is one login in progress, and deletes itself.
class PageLogin final : public api::OwnAnswers {
 public:
  using Done = std::function<void(const StatusOr<std::string>&)>;

  PageLogin(api::Node& node, api::Request request, Credentials credentials, Done done)
      : node_(node),
        request_(std::move(request)),
        credentials_(std::move(credentials)),
        done_(std::move(done)) {}

  void Ask() {
    epoch_ = CurrentEpoch();
    std::string bytes;
    PutBytesField(bytes, 1, credentials_.name);
    PutBytesField(bytes, 2, credentials_.password);
    api::MakeOwnRequest(node_, request_, std::move(bytes), *this);
  }

  // The rules that checked the password lie between this node's rules before and after. If those
  // differ in the user's epoch, the password may not be that of the session's epoch.
  void OnAnswer(const Status& status, std::string_view /*response*/) override {
    if (status.ok() && CurrentEpoch() != epoch_) return Ask();
    if (status.ok()) {
      done_(node_.authenticator()->NewPageSession(credentials_.name));
    } else if (status.code() == StatusCode::kUnavailable ||
               status.code() == StatusCode::kDeadlineExceeded) {
      done_(Annotate(status, "cannot check the password, which needs a quorum of voters"));
    } else {
      done_(status);
    }
    delete this;
  }

 private:
  std::uint64_t CurrentEpoch() const {
    const auth::Rules* const rules = node_.authenticator()->rules();
    if (!auth::IsEnabled(rules)) return 0;
    const auth::User* const user = rules->FindUser(credentials_.name);
    return user == nullptr ? 0 : rules->EpochOf(*user);
  }

  api::Node& node_;
  const api::Request request_;
  const Credentials credentials_;
  const Done done_;
  std::uint64_t epoch_ = 0;
};

}  // namespace

StatusOr<Credentials> ParseLogin(std::string_view body) {
  const nlohmann::json json = nlohmann::json::parse(body, nullptr, /*allow_exceptions=*/false);
  const auto name = json.find("name");
  const auto password = json.find("password");
  if (name == json.end() || !name->is_string() || password == json.end() ||
      !password->is_string()) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      R"(a login is a JSON object with the strings "name" and "password")");
  }
  return Credentials{name->get<std::string>(), password->get<std::string>()};
}

void LogIn(io::Loop& loop, api::Node& node, Credentials credentials, const io::Origin& origin,
           std::function<void(const StatusOr<std::string>& session)> done) {
  api::Request request;
  request.method = api::Method::kAuthenticate;
  request.deadline = loop.now() + api::kDefaultTimeout;
  request.origin = origin;
  (new PageLogin(node, std::move(request), std::move(credentials), std::move(done)))->Ask();
}

}  // namespace coppice::ui
