#include "common/rpc/client.h"

#include <optional>
#include <utility>

#include "common/io/net/connector.h"
#include "common/rpc/client_session.h"
#include "common/rpc/socket.h"

namespace coppice::rpc {
namespace {

constexpr Micros kConnectWithin = 10 * kSecond;

}  // namespace

class ClientConnection::Impl final : public Socket::User, public ClientSession::Host {
 public:
  Impl(io::Loop& loop, std::shared_ptr<ClientPool> pool)
      : session(loop, *this, std::move(pool)), loop_(loop) {}
  ~Impl() override {
    *alive_ = false;
    loop_.Cancel(timer_);
    if (socket_ != nullptr) socket_->Close();
  }

  void Connect(const std::string& host, std::uint16_t port,
               std::function<void(const Status&)> on_state, const io::MakeStreamFilter& filter) {
    SetName(host + ":" + std::to_string(port), std::move(on_state));
    const io::HostPort address{host, port};
    if (filter) filter_ = filter(address.ServerName());
    timer_ = loop_.RunAt(loop_.now() + connect_timeout,
                         [this] { ConnectFailed(name_ + ": timed out"); });
    io::Connector::Events events;
    events.on_connected = [this](io::Stream stream, const io::HostPort& /*address*/) {
      connector_.reset();
      stream.SetFilter(std::move(filter_));
      Begin(std::move(stream));
    };
    events.on_failed = [this](const io::Connector::Failure& failure) {
      ConnectFailed(failure.causes);
    };
    connector_.emplace(loop_, io::Resolver::System(), std::vector{address}, connect_timeout,
                       std::move(events));
  }

  void Adopt(io::Stream stream, const std::string& name,
             std::function<void(const Status&)> on_state) {
    SetName(name, std::move(on_state));
    Begin(std::move(stream));
  }

  bool connected() const { return ready_ && socket_ != nullptr && !session.going_away(); }

  void OnReady() override {
    loop_.Cancel(timer_);
    ready_ = true;
    Report(OkStatus());
  }

  bool OnBytes(std::string_view bytes) override { return session.Receive(bytes); }
  void Produce(std::string& out, std::size_t size_max, Insertions* /*insertions*/) override {
    session.Produce(out, size_max);
  }
  bool Finished() override { return session.finished(); }
  void WakeFlush() override {
    if (socket_ != nullptr) socket_->WakeFlush();
  }
  void OnClosed(std::string_view reason) override {
    loop_.Cancel(timer_);
    socket_.reset();
    const Status status = MakeStatus(StatusCode::kUnavailable,
                                     "connection to " + name_ + " lost: " + std::string(reason));
    const auto alive = alive_;
    session.FailAll(status);
    if (*alive) Report(status);
  }

  ClientSession session;
  Micros connect_timeout = kConnectWithin;

 private:
  void SetName(const std::string& name, std::function<void(const Status&)> on_state) {
    on_state_ = std::move(on_state);
    name_ = name;
    session.SetAuthority(name_);
  }

  void Begin(io::Stream stream) {
    socket_ = std::make_shared<Socket>(loop_, std::move(stream), *this, Socket::Side::kClient);
    socket_->Start();
    if (socket_->stream().ready()) OnReady();
  }

  void ConnectFailed(const std::string& address_and_cause) {
    loop_.Cancel(timer_);
    connector_.reset();
    if (socket_ != nullptr) socket_->Close();
    socket_.reset();
    const Status status =
        MakeStatus(StatusCode::kUnavailable, "cannot connect to " + address_and_cause);
    const auto alive = alive_;
    session.FailAll(status);
    if (*alive) Report(status);
  }

  // The one who hears of it may delete the connection.
  void Report(const Status& status) {
    const auto report = on_state_;
    if (report) report(status);
  }

  io::Loop& loop_;
  std::function<void(const Status&)> on_state_;
  std::string name_;
  std::optional<io::Connector> connector_;
  std::unique_ptr<io::StreamFilter> filter_;  // of the connection that is being made
  std::shared_ptr<Socket> socket_;
  io::Loop::TimerId timer_ = 0;
  bool ready_ = false;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

ClientConnection::ClientConnection(io::Loop& loop, std::shared_ptr<ClientPool> pool)
    : impl_(std::make_unique<Impl>(loop, std::move(pool))) {}

ClientConnection::~ClientConnection() = default;

void ClientConnection::SetConnectTimeout(Micros timeout) {
  impl_->connect_timeout = timeout;
}

void ClientConnection::Connect(const std::string& host, std::uint16_t port,
                               std::function<void(const Status&)> on_state,
                               const io::MakeStreamFilter& filter) {
  impl_->Connect(host, port, std::move(on_state), filter);
}

void ClientConnection::Adopt(io::Stream stream, const std::string& name,
                             std::function<void(const Status&)> on_state) {
  impl_->Adopt(std::move(stream), name, std::move(on_state));
}

bool ClientConnection::connected() const {
  return impl_->connected();
}

ClientConnection::Template ClientConnection::Prepare(std::string_view path,
                                                     std::span<const Header> metadata,
                                                     Micros timeout) {
  return impl_->session.Prepare(path, metadata, timeout);
}

void ClientConnection::Set(Template headers, std::string_view name, std::string_view value) {
  impl_->session.Set(headers, name, value);
}

ClientConnection::CallHandle ClientConnection::Unary(Template headers, std::string_view message,
                                                     std::uint64_t tag, Observer& observer) {
  return impl_->session.Start(headers, &message, tag, observer);
}

ClientConnection::CallHandle ClientConnection::Stream(Template headers, std::uint64_t tag,
                                                      Observer& observer) {
  return impl_->session.Start(headers, nullptr, tag, observer);
}

void ClientConnection::Send(CallHandle call, std::string_view message) {
  impl_->session.Send(call, message);
}

void ClientConnection::HalfClose(CallHandle call) {
  impl_->session.HalfClose(call);
}

void ClientConnection::Cancel(CallHandle call) {
  impl_->session.Cancel(call);
}

void ClientConnection::SetWindow(std::int32_t bytes) {
  impl_->session.SetWindow(bytes);
}

void ClientConnection::PreferSmallMessages() {
  impl_->session.PreferSmallMessages();
}

Status ClientConnection::Refused() {
  return StatusOfReset(NGHTTP2_REFUSED_STREAM);
}

void ClientConnection::PauseReading(CallHandle call, bool paused) {
  impl_->session.PauseReading(call, paused);
}

}  // namespace coppice::rpc
