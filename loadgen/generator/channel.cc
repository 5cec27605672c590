#include "loadgen/generator/channel.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

#include "client/credentials.h"
#include "loadgen/generator/wire.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kRetryAfter = 50 * kMillisecond;
constexpr std::string_view kMinRevision = "coppice-min-revision";

// What a read in `mode` carries. A linearizable one is what servers do unasked.
std::vector<rpc::Header> Metadata(const Options& options, ReadMode mode, bool in_session) {
  std::vector<rpc::Header> metadata;
  if (options.etcd) return metadata;
  if (mode != ReadMode::kLinearizable) {
    metadata.emplace_back("coppice-consistency", ModeName(mode));
  }
  if (mode == ReadMode::kBounded) {
    metadata.emplace_back("coppice-max-staleness", fmt::format("{}us", options.max_staleness));
  }
  if (options.min_revision > 0 || in_session) {
    metadata.emplace_back(kMinRevision, std::to_string(options.min_revision));
  }
  return metadata;
}

}  // namespace

Channel::Channel(io::Loop& loop, const Options& options, std::size_t first,
                 std::function<void(const Status&)> on_state)
    : loop_(loop),
      options_(options),
      target_(first),
      user_(UserOf(options, first)),
      token_(TokenMetadata(options, first)),
      login_([this](const StatusOr<std::string>& token) { OnLogin(token); }),
      on_state_(std::move(on_state)) {}

Channel::~Channel() {
  if (retry_ != 0) loop_.Cancel(retry_);
  if (resume_ != 0) loop_.Cancel(resume_);
}

void Channel::Connect() {
  // A login ends with its connection.
  if (resume_ != 0) loop_.Cancel(std::exchange(resume_, 0));
  logging_in_ = false;
  connection_ = std::make_unique<rpc::ClientConnection>(loop_);
  Prepare();
  connection_->Connect(
      target().host, target().port, [this](const Status& status) { OnState(status); },
      options_.filter);
}

void Channel::Prepare() {
  put_ = connection_->Prepare(options_.scenario == Scenario::kTxn ? kTxnPath : kPutPath, token_,
                              options_.timeout);
  for (const ReadMode mode : kReadModes) {
    const auto prepare = [&](bool in_session) {
      std::vector<rpc::Header> metadata = Metadata(options_, mode, in_session);
      metadata.insert(metadata.end(), token_.begin(), token_.end());
      return connection_->Prepare(kRangePath, metadata, options_.timeout);
    };
    get_[static_cast<std::size_t>(mode)] = prepare(false);
    get_in_session_[static_cast<std::size_t>(mode)] = prepare(true);
  }
  watch_ = connection_->Prepare(kWatchPath, token_);
  authenticate_ = Login::Prepare(*connection_);
  ApplyToken();
}

// Also runs before the first call, as ClientConnection::Set requires of a header that will change.
void Channel::ApplyToken() {
  for (const auto& [name, value] : token_) {
    for (const auto headers : {put_, watch_}) connection_->Set(headers, name, value);
    for (const auto headers : get_) connection_->Set(headers, name, value);
    for (const auto headers : get_in_session_) connection_->Set(headers, name, value);
  }
}

bool Channel::RenewToken(const Status& status) {
  if (token_.empty() || !client::IsTokenError(status)) return false;
  if (usable()) logging_in_ = login_.Start(*connection_, authenticate_, options_, user_);
  return true;
}

void Channel::OnLogin(const StatusOr<std::string>& token) {
  if (token.ok()) {
    token_.front().second = *token;
    ApplyToken();
  }
  // After a failure the old token is used again, so the run counts errors and tries another login.
  resume_ = loop_.RunAt(loop_.now() + (token.ok() ? 0 : kRetryAfter), [this] {
    resume_ = 0;
    logging_in_ = false;
    if (connected_) on_state_(OkStatus());
  });
}

void Channel::OnState(const Status& status) {
  connected_ = status.ok();
  if (!connected_ && retry_ == 0) {
    retry_ = loop_.RunAt(loop_.now() + kRetryAfter, [this] { Retry(); });
  }
  on_state_(status);
}

void Channel::Retry() {
  retry_ = 0;
  ++target_;
  Connect();
}

bool Channel::Put(std::string_view message, std::uint64_t tag, Observer& observer) {
  return connected_ && connection_->Unary(put_, message, tag, observer) >= 0;
}

bool Channel::Get(ReadMode mode, Revision session, std::string_view message, std::uint64_t tag,
                  Observer& observer) {
  if (!connected_) return false;
  auto headers = get_[static_cast<std::size_t>(mode)];
  if (session > 0) {
    headers = get_in_session_[static_cast<std::size_t>(mode)];
    connection_->Set(headers, kMinRevision, std::to_string(session));
  }
  return connection_->Unary(headers, message, tag, observer) >= 0;
}

Channel::CallHandle Channel::Watch(std::uint64_t tag, Observer& observer) {
  return connected_ ? connection_->Stream(watch_, tag, observer) : -1;
}

}  // namespace coppice::loadgen
