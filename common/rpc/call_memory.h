#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "common/io/reservation.h"
#include "common/rpc/connection_admission.h"
#include "common/rpc/upload.h"

namespace coppice::rpc {

// Of a stream, besides its bytes: nghttp2's part and ours.
constexpr std::size_t kCallBytes = 1024;

// CallMemory holds one HTTP/2 call's part of its connection's account and of the process's pools,
// and waits for more. It is used again after Close. Sizes are in bytes. Thread: the loop's.
class CallMemory final : private ConnectionAdmission::Entry, private Upload::Sender {
 public:
  enum class State : std::uint8_t {
    kUnadmitted,    // within its initial window; a stream of requests stays here
    kAwaitsWindow,  // queued at the connection, to receive the rest
    kArriving,      // may receive granted() bytes
    kAwaitsPool,    // complete, and its Upload waits
    kAwaitsTurn,    // complete, and queued at the connection
    kWorking,       // with its handler, or answered
  };

  // Owner is the call. Its On methods and Evict run only from GiveTurns or from the loop.
  class Owner {
   public:
    virtual io::Loop& loop() const = 0;
    virtual io::Origin origin() const = 0;
    virtual std::uint64_t received_bytes() const = 0;   // as Upload::Sender's
    virtual std::uint64_t delivered_bytes() const = 0;  // as Call's
    virtual bool finished() const = 0;
    virtual void OnWindow() = 0;   // more of the request may arrive
    virtual void OnTurn() = 0;     // the request is to be served
    virtual void OnDrained() = 0;  // more of the response may be queued
    virtual void Evict(const Status& status) = 0;

   protected:
    ~Owner() = default;
  };

  explicit CallMemory(Owner& owner) : owner_(owner) {}

  // Resumes the waiting calls that fit. Returns true if it stopped early to let other work run.
  static bool GiveTurns(ConnectionAdmission& admission);

  void Open(ConnectionAdmission& admission) {
    admission_ = &admission;
    state_ = State::kUnadmitted;
    window = ConnectionAdmission::kUntracked;
    streams = awaits_send_window_ = false;
  }
  void Close() {
    Finish();
    admission_->SetRequest(*this, {});
    if (response.held + response.unsent > 0) admission_->SetResponse(*this, {});
    reservation_.reset();
  }

  State state() const { return state_; }
  bool queued() const { return state_ == State::kAwaitsWindow || state_ == State::kAwaitsTurn; }
  Upload* active_upload() const { return upload_.get(); }
  bool blocked() const { return upload.blocked > 0; }  // by the process's memory
  bool behind_uploads() const { return want == Want::kUpload && admission_->uploads().covered > 0; }
  std::size_t granted() const { return upload_ == nullptr ? size_.bytes : upload_->granted(); }
  bool granted_all() const { return granted() == size_.bytes; }

  // --- The request.
  void CountRequest(std::size_t bytes) {
    const std::size_t admitted =
        state_ == State::kUnadmitted || queued() ? std::min(bytes, upload.covered) : bytes;
    admission_->SetRequest(*this, {kCallBytes, bytes - admitted, admitted});
  }
  [[gnu::noinline]] void AwaitWindow(const Upload::Size& size);
  // Admits one message of a stream, until EndUpload.
  [[gnu::noinline]] void StartUpload(const Upload::Size& size);
  [[gnu::noinline]] void OnReceived(std::size_t bytes);  // as Upload's
  // As Upload's. If this returns false, Owner::OnTurn follows.
  bool OnComplete(std::size_t bytes, bool plain) {
    if (state_ != State::kUnadmitted || plain || !admission_->TryTurn(*this)) {
      return AdmitComplete(bytes, plain);
    }
    state_ = State::kWorking;  // recounted with its response, which usually follows at once
    return true;
  }
  bool MayDelay(bool refused) const { return upload_ == nullptr || upload_->MayDelay(refused); }
  void OnDelayed() {
    if (upload_ != nullptr) upload_->OnDelayed();
  }
  void EndUpload() {
    if (upload.small + upload.covered > 0 || upload_ != nullptr) DropUpload();
  }

  // --- The response. The owner calls CountResponse after any change.
  struct Output {
    std::size_t ready = 0;
    std::size_t shared = 0;  // of `ready`
    std::size_t trailers = 0;
    bool unary = false;
  };
  void CountResponse(const Output& output) {
    const std::size_t unsent = std::max(output.ready, reserved_);
    // A call that waits for memory holds none, and must not hold back the small calls.
    const bool waits = reservation_ != nullptr && reservation_->waiting();
    const bool large = unsent > ConnectionAdmission::kLargeResponse && output.unary;
    admission_->SetResponse(*this, {.held = (waits ? 0 : unsent) + output.trailers,
                                    .shared = output.shared,
                                    .unsent = unsent,
                                    .large = large ? unsent : 0,
                                    .ready = output.ready});
  }
  // Once the owner has reported its stream's send window, it reports every change.
  bool tracks_window() const { return window != ConnectionAdmission::kUntracked; }
  void TrackWindow(std::size_t bytes, bool streaming) {
    admission_->SetWindow(*this, bytes, streaming);
  }
  void OnWindowUpdate(std::size_t bytes);
  void OnSent(std::size_t bytes) {
    if (tracks_window()) window -= std::min(window, bytes);
  }
  // As Call's. A plain call reserves from the sending pool by itself.
  bool Postpone(std::size_t bytes, bool shared, bool plain);
  // A client that does not read its response must not keep others from sending.
  void OnResponseBegun() {
    if (state_ == State::kWorking) EndUpload();
    reserved_ = 0;
  }
  void OnPartsBegun(std::size_t total, bool unary);
  // If this returns false, Owner::OnDrained follows.
  bool MaySend();
  void DropReservation() { reservation_.reset(); }
  // Ends every wait at the connection. Returns true if memory was reserved for a response.
  bool Finish() {
    admission_->StopWaiting(*this);
    state_ = State::kWorking;
    EndUpload();
    return std::exchange(reserved_, 0) > 0;
  }

 private:
  using Want = ConnectionAdmission::Want;

  io::Origin origin() const override { return owner_.origin(); }
  std::uint64_t received_bytes() const override { return owner_.received_bytes(); }
  void OnUploadResumed() override;
  void OnUploadStalled(const Status& status) override { owner_.Evict(status); }

  [[gnu::noinline]] bool AdmitComplete(std::size_t bytes, bool plain);
  [[gnu::noinline]] void DropUpload();
  void Enter(State state);
  void AwaitTurn(std::size_t bytes, bool plain);
  void TakeTurn();
  bool Reserve(std::size_t bytes, bool shared);

  Owner& owner_;
  ConnectionAdmission* admission_ = nullptr;
  State state_ = State::kUnadmitted;
  bool awaits_send_window_ = false;  // MaySend has returned false for the lack of one
  Upload::Size size_;                // of a request that needs more window
  std::size_t reserved_ = 0;         // in the account, for a response whose size is known
  std::unique_ptr<Upload> upload_;
  std::unique_ptr<io::Reservation> reservation_;  // of a large response to a read
};

}  // namespace coppice::rpc
