#include "common/node/requests/password_work.h"

#include <utility>

#include "common/api/errors.h"

namespace coppice::node {
namespace {

constexpr std::int64_t kPasswordSteps = 100'000;  // so long that SideWork runs one at a time

}  // namespace

class PasswordWork::Job final : public SideJob {
 public:
  Job(std::unique_ptr<api::Replier> replier, Steps steps)
      : replier_(std::move(replier)), steps_(std::move(steps)) {}

  bool IsAwaited() const override { return replier_->IsAwaited(); }
  void Begin() override {
    if (steps_.begin) steps_.begin();
  }
  void Work() override { steps_.work(); }
  void Done() override { steps_.done(std::move(replier_)); }
  void Refuse() override { replier_->Fail(api::ToStatus(api::EtcdError::kRequestTooManyRequests)); }

 private:
  std::unique_ptr<api::Replier> replier_;
  const Steps steps_;
};

PasswordWork::PasswordWork(io::Loop& loop, process::Host* host) {
  if (host == nullptr) return;
  side_ = std::make_unique<SideWork>(
      loop, host->MakeWorker(loop, "passwords", process::Host::Urgency::kOneWaits), kWaitingMax);
}

void PasswordWork::Add(const io::Origin& client, std::unique_ptr<api::Replier> replier,
                       Steps steps) {
  side_->Add(std::make_unique<Job>(std::move(replier), std::move(steps)), client, kPasswordSteps);
}

}  // namespace coppice::node
