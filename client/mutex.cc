#include "client/mutex.h"

#include <utility>

#include "client/contender.h"

namespace coppice::client {

Mutex::Mutex(Session& session, std::string name)
    : contender_(std::make_unique<Contender>(session, std::move(name))) {}

Mutex::~Mutex() = default;

Status Mutex::Lock(const WaitOptions& options) {
  return contender_->Acquire("", options);
}

StatusOr<bool> Mutex::TryLock(const CallOptions& options) {
  return contender_->TryAcquire(options);
}

Status Mutex::Unlock(const CallOptions& options) {
  if (revision() == 0) return MakeStatus(StatusCode::kFailedPrecondition, "mutex: not locked");
  return contender_->Release(options);
}

bool Mutex::held() const {
  return contender_->owns();
}

etcdserverpb::Compare Mutex::IsOwner() const {
  return contender_->IsOwner();
}

Revision Mutex::revision() const {
  return contender_->revision();
}

const std::string& Mutex::key() const {
  return contender_->key();
}

}  // namespace coppice::client
