#include "loadgen/generator/login.h"

#include <algorithm>
#include <deque>
#include <memory>

#include "client/credentials.h"
#include "common/io/loop.h"
#include "etcd/rpc.pb.h"

namespace coppice::loadgen {
namespace {

constexpr std::size_t kLoginsInFlight = 4;
constexpr Micros kLoginRetryAfter = 50 * kMillisecond;

std::size_t UserCount(const Options& options) {
  return static_cast<std::size_t>(std::max(options.users, 1));
}

// FirstLogins gets a token for each user. Lane i handles the users i, i + kLoginsInFlight, ...
class FirstLogins {
 public:
  explicit FirstLogins(const Options& options)
      : options_(options), loop_("loadgen"), tokens_(UserCount(options)), connection_(loop_) {}

  StatusOr<std::vector<std::string>> Run() {
    headers_ = Login::Prepare(connection_);
    const Endpoint& target = options_.targets.front();
    connection_.Connect(
        target.host, target.port, [this](const Status& status) { OnConnection(status); },
        options_.filter);
    loop_.Run();
    COPPICE_RETURN_IF_ERROR(failure_);
    return std::move(tokens_);
  }

 private:
  struct Lane {
    std::size_t user;
    Login login;
  };

  void OnConnection(const Status& status) {
    if (!status.ok()) return Fail(status);
    progressed_ = loop_.Refresh();
    for (std::size_t i = 0; i < std::min(kLoginsInFlight, tokens_.size()); ++i) {
      lanes_.push_back({i, Login([this, i](const auto& token) { OnToken(lanes_[i], token); })});
      Start(lanes_.back());
    }
  }

  void Start(Lane& lane) {
    if (lane.login.Start(connection_, headers_, options_, lane.user)) return;
    Fail(MakeStatus(StatusCode::kUnavailable, "cannot log in: the connection was closed"));
  }

  void OnToken(Lane& lane, const StatusOr<std::string>& token) {
    if (!token.ok()) {
      const StatusCode code = token.status().code();
      const bool busy = code == StatusCode::kUnavailable || code == StatusCode::kResourceExhausted;
      if (!busy || loop_.now() - progressed_ > Login::kTimeout) {
        return Fail(Annotate(token.status(), "cannot log in as " + UserName(options_, lane.user)));
      }
      loop_.RunAt(loop_.now() + kLoginRetryAfter, [this, &lane] { Start(lane); });
      return;
    }
    progressed_ = loop_.now();
    tokens_[lane.user] = *token;
    lane.user += kLoginsInFlight;
    if (lane.user < tokens_.size()) Start(lane);
    if (++finished_ == tokens_.size()) loop_.Stop();
  }

  void Fail(const Status& status) {
    failure_.Update(status);
    loop_.Stop();
  }

  const Options& options_;
  io::Loop loop_;
  std::vector<std::string> tokens_;
  std::deque<Lane> lanes_;
  rpc::ClientConnection connection_;
  rpc::ClientConnection::Template headers_ = 0;
  std::size_t finished_ = 0;
  Time progressed_ = 0;
  Status failure_;
};

}  // namespace

std::size_t UserOf(const Options& options, std::size_t connection) {
  return connection % UserCount(options);
}

std::string UserName(const Options& options, std::size_t user) {
  return options.users == 0 ? options.user : options.user + std::to_string(user);
}

std::vector<rpc::Header> TokenMetadata(const Options& options, std::size_t connection) {
  if (options.tokens.empty()) return {};
  return {rpc::Header(client::kTokenKey, options.tokens[UserOf(options, connection)])};
}

StatusOr<std::vector<std::string>> LogInAll(const Options& options) {
  if (options.user.empty()) return std::vector<std::string>();
  return std::make_unique<FirstLogins>(options)->Run();
}

rpc::ClientConnection::Template Login::Prepare(rpc::ClientConnection& connection, Micros timeout) {
  return connection.Prepare("/etcdserverpb.Auth/Authenticate", {}, timeout);
}

bool Login::Start(rpc::ClientConnection& connection, rpc::ClientConnection::Template headers,
                  const Options& options, std::size_t user) {
  etcdserverpb::AuthenticateRequest request;
  request.set_name(UserName(options, user));
  request.set_password(options.password);
  token_.clear();
  return connection.Unary(headers, request.SerializeAsString(), 0, *this) >= 0;
}

void Login::OnMessage(std::uint64_t /*tag*/, std::string_view message) {
  etcdserverpb::AuthenticateResponse reply;
  if (reply.ParseFromArray(message.data(), static_cast<int>(message.size())))
    token_ = reply.token();
}

void Login::OnFinish(std::uint64_t /*tag*/, const Status& status) {
  if (client::IsAuthDisabled(status)) return done_(std::string());
  if (!status.ok()) return done_(status);
  if (token_.empty() || !client::IsSendableToken(token_)) {
    return done_(MakeStatus(StatusCode::kDataLoss, "the reply contains no valid token"));
  }
  done_(token_);
}

}  // namespace coppice::loadgen
