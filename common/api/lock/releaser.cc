#include "common/api/lock/releaser.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/identity.h"
#include "common/api/methods.h"
#include "common/api/own_writes.h"
#include "etcd/lock.pb.h"

namespace coppice::api {

Releaser::Releaser(Arena& arena, rpc::Call& call, Release release)
    : arena_(arena),
      call_(&call),
      deadline_(std::min(call.deadline(), arena.loop.now() + kDefaultTimeout)),
      release_(std::move(release)),
      turns_(arena.loop, *this) {}

void Releaser::OnDone() {
  call_ = nullptr;
  if (!asking_) delete this;
}

void Releaser::OnTurn(Time now) {
  if (now >= deadline_) return call_->Finish(ToStatus(EtcdError::kTimeout));
  asking_ = true;
  StepRequest step = release_.request();
  Request asked;
  asked.method = step.method;
  asked.principal = PrincipalOf(*call_);
  asked.origin = call_->origin();
  asked.deadline = deadline_;
  MakeOwnRequest(arena_.node, asked, std::move(step.bytes), *this);
}

void Releaser::OnAnswer(const Status& status, std::string_view response) {
  asking_ = false;
  if (call_ == nullptr) return delete this;
  if (!status.ok() && IsAuthRefusal(status) && release_.TakeRefusal()) return turns_.Now();
  const Status taken = status.ok() ? release_.Take(response) : status;
  if (!taken.ok()) return call_->Finish(LockStatusOf(taken));
  if (release_.state().step != Release::Step::kDone) return turns_.Now();
  RaiseWriteRevision(*call_, release_.header().revision());
  v3lockpb::UnlockResponse released;  // a ResignResponse has the same encoding
  *released.mutable_header() = release_.header();
  const std::string bytes = released.SerializeAsString();
  const std::string_view piece = bytes;
  call_->Write({&piece, 1});
  call_->Finish(OkStatus());
}

}  // namespace coppice::api
