#include "common/rpc/call_memory.h"

#include "common/rpc/server.h"

namespace coppice::rpc {
namespace {

// Memory may be reserved for a value alone, but its response has a header too.
constexpr std::size_t kResponseSlack = 256;

}  // namespace

bool CallMemory::GiveTurns(ConnectionAdmission& admission) {
  ConnectionAdmission::Round round;
  while (Entry* const entry = admission.Next(round)) static_cast<CallMemory*>(entry)->TakeTurn();
  return round.turns_left <= 0;
}

void CallMemory::TakeTurn() {
  const Want granted_want = want;
  admission_->StopWaiting(*this);
  if (granted_want == Want::kDrained) return owner_.OnDrained();
  if (state_ == State::kAwaitsTurn) {
    reserved_ = wanted;
    Enter(State::kWorking);
    return owner_.OnTurn();
  }
  if (granted_want == Want::kUpload) StartUpload(size_);
  Enter(State::kArriving);
  owner_.OnWindow();
}

// Also brings the sums up to date with the upload.
void CallMemory::Enter(State state) {
  state_ = state;
  ConnectionAdmission::UploadUsage usage;
  if (upload_ != nullptr) {
    usage.large = state == State::kArriving ? upload_->expected() : 0;
    usage.covered = upload_->covered();
    usage.blocked = upload_->waiting() ? 1 : 0;
  } else if (state == State::kArriving) {
    usage.small = size_.bytes;
  }
  admission_->SetUpload(*this, usage);
  CountRequest(request.queued + request.admitted);
}

void CallMemory::AwaitWindow(const Upload::Size& size) {
  size_ = size;
  Enter(State::kAwaitsWindow);
  admission_->Wait(*this, size.bytes > Upload::kExemptBytes ? Want::kUpload : Want::kWindow,
                   size.bytes);
}

void CallMemory::StartUpload(const Upload::Size& size) {
  Sender& sender = *this;
  upload_ = std::make_unique<Upload>(owner_.loop(), admission_->account()->budget(), sender, size);
}

void CallMemory::OnReceived(std::size_t bytes) {
  if (upload_ == nullptr) return;
  upload_->OnReceived(bytes);
  Enter(state_);
}

bool CallMemory::AdmitComplete(std::size_t bytes, bool plain) {
  if (state_ == State::kAwaitsWindow) admission_->StopWaiting(*this);
  if (upload_ != nullptr) {
    Enter(upload_->OnComplete(bytes) ? State::kWorking : State::kAwaitsPool);
  } else if (!plain && (state_ == State::kArriving || admission_->TryTurn(*this))) {
    Enter(State::kWorking);
  } else {
    AwaitTurn(0, plain);
  }
  return state_ == State::kWorking;
}

void CallMemory::OnUploadResumed() {
  const bool complete = upload_->complete();
  Enter(complete ? State::kWorking : state_);
  complete ? owner_.OnTurn() : owner_.OnWindow();
}

void CallMemory::DropUpload() {
  upload_.reset();
  admission_->SetUpload(*this, {});
}

void CallMemory::AwaitTurn(std::size_t bytes, bool plain) {
  reserved_ = 0;
  Enter(State::kAwaitsTurn);
  admission_->Wait(*this, plain ? Want::kPlainTurn : Want::kTurn, bytes);
}

bool CallMemory::Postpone(std::size_t bytes, bool shared, bool plain) {
  if (!plain) bytes = std::min(bytes, io::Reservation::kWholeBytesMax);
  const bool kept = reserved_ > 0 && bytes <= reserved_ + kResponseSlack;
  if (kept || admission_->MayRespond(*this, bytes)) {
    reserved_ = bytes;
    if (plain || bytes <= io::Reservation::kExemptBytes || Reserve(bytes, shared)) return false;
  } else {
    reservation_.reset();
    AwaitTurn(bytes, plain);
  }
  if (MayDelay(/*refused=*/false)) OnDelayed();  // it may be waiting for a slow reader
  return true;
}

// A shared response takes no more memory, but a reader that stops keeps it from being freed.
bool CallMemory::Reserve(std::size_t bytes, bool shared) {
  if (reservation_ == nullptr) {
    reservation_ =
        std::make_unique<io::Reservation>(owner_.loop(), admission_->account()->budget(), origin());
    if (!shared && !reservation_->Acquire(bytes, [this] { owner_.OnTurn(); })) return false;
  }
  reservation_->TryResize(shared ? 0 : bytes);
  reservation_->EvictIfStalled(
      [this]() -> std::optional<std::uint64_t> {
        const bool muted = want == Want::kDrained || awaits_send_window_;
        if (response.ready == 0 && !owner_.finished() && !muted) return std::nullopt;
        // A paced response needs only this buffer, and as much again at its source.
        reservation_->Shrink(std::max(response.ready, Call::kHighWater) + Call::kHighWater);
        return owner_.delivered_bytes();
      },
      [this](const Status& status) { owner_.Evict(status); });
  return true;
}

void CallMemory::OnPartsBegun(std::size_t total, bool unary) {
  const std::size_t buffered = std::min(total, io::Reservation::kStreamBytes);
  if (unary) reserved_ = std::min(buffered, admission_->account()->max() / 4);
  if (reservation_ != nullptr) reservation_->Shrink(buffered);
}

void CallMemory::OnWindowUpdate(std::size_t bytes) {
  admission_->SetWindow(*this, bytes, streams);
  if (!awaits_send_window_ || window <= response.ready) return;
  awaits_send_window_ = false;
  if (want == Want::kNothing && !owner_.finished()) admission_->Wait(*this, Want::kDrained, 0);
}

bool CallMemory::MaySend() {
  if (admission_->NeedsWindow(*this)) {
    awaits_send_window_ = true;
    return false;
  }
  if (admission_->MaySend(*this)) return true;
  if (want == Want::kNothing) admission_->Wait(*this, Want::kDrained, 0);
  return false;
}

}  // namespace coppice::rpc
