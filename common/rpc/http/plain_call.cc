#include "common/rpc/http/plain_call.h"

#include <algorithm>

#include "common/rpc/call_observer.h"
#include "common/rpc/server_core.h"
#include "common/rpc/upload.h"

namespace coppice::rpc {
namespace {

constexpr std::string_view kJson = "application/json";
// The message, and its text as it is built and queued, in multiples of the message's size.
constexpr std::size_t kJsonCopies = 3;
// A write cannot be repeated, so a response up to this size is converted whatever the budget.
constexpr std::size_t kJsonWriteBytesMin = 16U << 20;

void SendBody(PlainCall::Client& client, int status, const PlainCall::Fields& fields,
              std::string_view body) {
  client.Begin(status, kJson, fields, body.size());
  client.Append(body);
  client.End();
}

}  // namespace

std::shared_ptr<PlainCall> PlainCall::Make(ServerCore& core, Client& client, std::string_view path,
                                           std::string_view body, PlainHeaders headers) {
  Transcoder& transcoder = *core.options.transcoder;
  const std::string method_path = transcoder.MethodOf(path);
  const MethodSpec* const method = core.FindMethod(method_path);
  Status status = MakeStatus(StatusCode::kNotFound, "Not Found");
  std::vector<std::string> messages;
  if (method != nullptr) {
    status = transcoder.ReadBody(method_path, body, method->client_streams, messages);
  }
  if (!status.ok()) {
    SendError(transcoder, client, status);
    return nullptr;
  }
  return std::make_shared<PlainCall>(core.loop, client, transcoder, *method, std::move(headers),
                                     std::move(messages));
}

std::shared_ptr<PlainCall> PlainCall::OpenStream(ServerCore& core, Client& client,
                                                 std::string_view path, PlainHeaders headers) {
  Transcoder& transcoder = *core.options.transcoder;
  const MethodSpec* const method = core.FindMethod(transcoder.MethodOf(path));
  if (method == nullptr || !method->client_streams) return nullptr;
  auto call = std::make_shared<PlainCall>(core.loop, client, transcoder, *method,
                                          std::move(headers), std::vector<std::string>());
  call->Start();
  return call;
}

void PlainCall::SendError(Transcoder& transcoder, Client& client, const Status& status) {
  SendBody(client, transcoder.HttpStatusOf(status.code()), {}, transcoder.ErrorText(status, false));
}

PlainCall::PlainCall(io::Loop& loop, Client& client, Transcoder& transcoder,
                     const MethodSpec& method, PlainHeaders headers,
                     std::vector<std::string> messages)
    : loop_(loop),
      client_(&client),
      transcoder_(transcoder),
      method_(method),
      headers_(std::move(headers)),
      metadata_{.token = headers_.token,
                .unknown_key = headers_.unknown_key,
                .flag = headers_.flag,
                .any_key = headers_.any_key},
      messages_(std::move(messages)) {
  std::copy(headers_.values.begin(), headers_.values.end(), metadata_.values.begin());
  metadata_.SetTraceparent(headers_.traceparent);
  for (const std::string& message : messages_) held_ += sizeof(std::string) + message.size();
  observed_ = method_.observer != nullptr;
  if (!observed_) return;
  // Here and not in Begin, which runs again for a call that was postponed.
  method_.observer->OnStarted();
  for (const std::string& message : messages_) method_.observer->OnReceived(message.size());
}

void PlainCall::ReportEnd(StatusCode code) {
  if (std::exchange(observed_, false)) method_.observer->OnEnded(code, loop_.now() - started_at_);
}

void PlainCall::ReportUnanswered(StatusCode code) {
  if (!std::exchange(observed_, false)) return;
  method_.observer->OnUnanswered(code, loop_.now() - started_at_,
                                 deadline() == kNever ? kNever : deadline() - started_at_);
}

void PlainCall::Count(std::size_t before, std::size_t now) {
  held_ += now - before;  // modulo 2^64
  if (client_ != nullptr) client_->Held(held_);
}

// Each client gets its own text, even of a shared answer.
bool PlainCall::Postpone(std::size_t bytes, bool /*shared*/) {
  if (client_ == nullptr || finished_ || method_.client_streams || method_.server_streams) {
    return false;
  }
  if (client_->Postpone(bytes)) {
    reservation_.reset();
    return true;
  }
  if (bytes <= io::Reservation::kExemptBytes) return false;
  Budget* const budget = Hold(0).budget();
  if (budget != nullptr && bytes > std::max(budget->limit() / 2, io::Reservation::kWholeBytesMax)) {
    Abort(MakeStatus(StatusCode::kResourceExhausted,
                     "this response is too large to convert to JSON within the memory budget: "
                     "paginate with a limit, use gRPC, or raise --memory-limit"));
    return true;
  }
  if (reservation_ == nullptr) {
    reservation_ = std::make_unique<io::Reservation>(loop_, budget, origin());
    if (!reservation_->Acquire(kJsonCopies * bytes, [this] { Begin(); })) {
      client_->Postpone(0);  // gives up the connection's room meanwhile
      if (MayDelay(/*refused=*/false)) OnDelayed();
      return true;
    }
  }
  reservation_->EvictIfStalled(
      [this] { return ended_ ? std::optional(delivered_bytes()) : std::nullopt; },
      [this](const Status& status) { Evict(status); });
  return false;
}

bool PlainCall::MayDelay(bool refused) const {
  return upload() == nullptr || upload()->MayDelay(refused);
}

void PlainCall::OnDelayed() {
  if (upload() != nullptr) upload()->OnDelayed();
}

void PlainCall::Evict(const Status& status) {
  const std::shared_ptr<PlainCall> self = shared_from_this();
  Abort(status);
  if (client_ != nullptr) client_->Evict(status);
}

void PlainCall::Start() {
  // Handlers leave a client's deadline to the transport.
  if (headers_.deadline != kNever && deadline_timer_ == 0) {
    deadline_timer_ = loop_.RunAt(headers_.deadline, [this] {
      deadline_timer_ = 0;
      ReportUnanswered(StatusCode::kDeadlineExceeded);
      Abort(MakeStatus(StatusCode::kDeadlineExceeded, "context deadline exceeded"));
    });
  }
  if (method_.client_streams || method_.server_streams) method_.handler->OnStart(*this);
}

void PlainCall::Begin() {
  const std::shared_ptr<PlainCall> self = shared_from_this();
  Start();
  for (const std::string& message : messages_) {
    if (!finished_) method_.handler->OnMessage(*this, message);
  }
  if (!method_.client_streams) return;
  EndRequests();
  // A stream may last for days.
  for (const std::string& message : messages_) Count(sizeof(std::string) + message.size(), 0);
  std::vector<std::string>().swap(messages_);
}

Status PlainCall::AddRequest(std::string_view json) {
  std::vector<std::string> messages;
  COPPICE_RETURN_IF_ERROR(transcoder_.ReadBody(method_.path, json, /*streams=*/false, messages));
  if (observed_) method_.observer->OnReceived(messages.front().size());
  method_.handler->OnMessage(*this, messages.front());
  return OkStatus();
}

void PlainCall::SetReading(bool reading) {
  reading_ = reading;
  if (reading && client_ != nullptr) client_->ResumeReading();
}

void PlainCall::EndRequests() {
  if (!finished_) method_.handler->OnHalfClose(*this);
}

void PlainCall::Abort(const Status& status) {
  finished_ = true;
  ReportEnd(status.code());
  status_ = status;
  texts_.clear();
  SendReady();
}

void PlainCall::Leave(const Call* stream) {
  if (deadline_timer_ != 0) loop_.Cancel(std::exchange(deadline_timer_, 0));
  ReportUnanswered(StatusCode::kCancelled);
  client_ = nullptr;
  texts_.clear();
  // A conversion that is under way keeps its memory, and this call.
  if (translating_ == 0) reservation_.reset();
  stream_ = stream;
  if (!std::exchange(done_, true)) method_.handler->OnDone(*this);
  stream_ = nullptr;
}

void PlainCall::Drained() {
  loop_.Post([self = shared_from_this()] {
    if (!self->done_ && !self->finished_) self->method_.handler->OnDrained(*self);
  });
}

std::size_t PlainCall::unsent_bytes() const {
  // An answer that is one body is gathered first.
  return method_.server_streams && client_ != nullptr ? translating_ + client_->unsent_bytes() : 0;
}

void PlainCall::Write(std::span<const std::string_view> pieces) {
  if (finished_ || client_ == nullptr) return;
  std::string message;
  for (const std::string_view piece : pieces) message += piece;
  Translate(std::move(message));
}

void PlainCall::BeginParts(std::size_t total) {
  // Only a write gets here with so much, as Postpone refuses reads. The leader admitted it by its
  // own budget, which may be far larger.
  const Budget* const budget = Hold(0).budget();
  if (!method_.server_streams && budget != nullptr &&
      total > std::max(budget->limit() / 2, kJsonWriteBytesMin)) {
    status_ = MakeStatus(StatusCode::kUnknown,
                         "the request was applied, but its response is too large to convert to "
                         "JSON within the memory budget: use gRPC, or raise --memory-limit");
    return;
  }
  parts_left_ = total;
  if (reservation_ != nullptr) part_.reserve(total);
  if (total == 0) Write({});
}

void PlainCall::AppendPart(std::string_view part) {
  if (finished_ || client_ == nullptr || !status_.ok()) return;
  part_ += part;
  Count(0, part.size());
  parts_left_ -= std::min(parts_left_, part.size());
  if (parts_left_ > 0) return;
  Count(part_.size(), 0);
  Translate(std::exchange(part_, {}));
}

void PlainCall::Translate(std::string message) {
  auto text = std::make_shared<Text>();
  texts_.push_back(text);
  const std::size_t size = message.size();
  if (observed_) method_.observer->OnSent(size);
  translating_ += size;
  Count(0, size);
  transcoder_.Write(
      std::string(method_.path), std::move(message),
      [self = shared_from_this(), text, size](const Status& status, std::string line) {
        self->translating_ -= size;
        if (self->done_) self->reservation_.reset();
        text->text = status.ok() ? std::move(line) : std::string();
        self->Count(size, text->text.size());
        text->ready = true;
        if (!status.ok()) self->status_ = status;
        self->SendReady();
      });
}

void PlainCall::Finish(const Status& status,
                       std::span<const std::pair<std::string_view, std::string_view>> trailers) {
  if (std::exchange(finished_, true)) return;
  ReportEnd(status.code());
  if (!status.ok()) status_ = status;
  for (const auto& [name, value] : trailers) trailers_.emplace_back(name, value);
  SendReady();
}

void PlainCall::SendReady() {
  if (client_ == nullptr || ended_) return;
  if (method_.server_streams) {
    while (!texts_.empty() && texts_.front()->ready) {
      Count(texts_.front()->text.size(), 0);
      SendLine(std::move(texts_.front()->text));
      texts_.pop_front();
    }
  }
  const bool all = texts_.empty() || (texts_.size() == 1 && texts_.front()->ready);
  if (finished_ && all) SendEnd();
}

void PlainCall::SendLine(std::string line) {
  if (!std::exchange(begun_, true)) client_->Begin(200, kJson, {}, std::nullopt);
  line += '\n';
  client_->Append(line);
}

void PlainCall::SendEnd() {
  ended_ = true;
  if (begun_) {
    if (!status_.ok()) SendLine(transcoder_.ErrorText(status_, true));
    return client_->End();
  }
  if (method_.server_streams && status_.ok()) return SendBody(*client_, 200, {}, "");
  const bool good = status_.ok() && !texts_.empty();
  const Status status =
      good || !status_.ok() ? status_ : MakeStatus(StatusCode::kInternal, "no answer");
  if (good) Count(texts_.front()->text.size(), 0);
  std::string body = good ? std::move(texts_.front()->text)
                          : transcoder_.ErrorText(status, method_.server_streams);
  if (method_.server_streams) body += '\n';  // clients read a stream line by line
  SendBody(*client_, transcoder_.HttpStatusOf(status.code()), trailers_, body);
}

}  // namespace coppice::rpc
