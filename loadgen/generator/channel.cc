#include "loadgen/generator/channel.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "client/credentials.h"
#include "loadgen/generator/read_modes.h"
#include "loadgen/generator/wire.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kRetryAfter = 50 * kMillisecond;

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
  sends_metadata_ = SendsMetadata(options_, target());
  names_linearizable_ = MustNameLinearizable(options_, target());
  linearizable_reads_ = 0;
  for (std::size_t i = 0; i < get_.size(); ++i) {
    const auto prepare = [&](bool with_revision) {
      std::vector<rpc::Header> metadata;
      if (sends_metadata_ && i != kUnnamed) {
        metadata = MetadataNaming(options_, static_cast<ReadMode>(i));
      }
      if (sends_metadata_ && with_revision) {
        metadata.emplace_back(kMinRevisionKey, std::to_string(options_.min_revision));
      }
      metadata.insert(metadata.end(), token_.begin(), token_.end());
      return connection_->Prepare(kRangePath, metadata, options_.timeout);
    };
    get_[i] = prepare(options_.min_revision > 0);
    get_in_session_[i] = prepare(true);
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

bool Channel::Get(const Read& read, std::string_view message, std::uint64_t tag,
                  Observer& observer) {
  if (!connected_) return false;
  const bool unnamed = read.mode == ReadMode::kLinearizable && !names_linearizable_ && !read.named;
  const std::size_t index = unnamed ? kUnnamed : static_cast<std::size_t>(read.mode);
  auto headers = get_[index];
  if (sends_metadata_ && (read.session > 0 || (unnamed && IsAudited(++linearizable_reads_)))) {
    headers = get_in_session_[index];
    connection_->Set(headers, kMinRevisionKey,
                     std::to_string(std::max(read.session, options_.min_revision)));
  }
  return connection_->Unary(headers, message, tag, observer) >= 0;
}

Channel::CallHandle Channel::Watch(std::uint64_t tag, Observer& observer) {
  return connected_ ? connection_->Stream(watch_, tag, observer) : -1;
}

}  // namespace coppice::loadgen
