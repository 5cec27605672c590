#include "common/node/requests/password_work.h"

#include <utility>

#include "common/api/errors.h"

namespace coppice::node {

class PasswordWork::Job final : public io::NewcomerWork::Job {
 public:
  Job(std::unique_ptr<api::Replier> replier, Steps steps)
      : replier_(std::move(replier)), steps_(std::move(steps)) {}

  bool IsAwaited() const override { return replier_->IsAwaited(); }
  std::string_view key() const override { return steps_.key; }
  void Begin() override {
    if (steps_.begin) steps_.begin();
  }
  void Work() override { steps_.work(); }
  void Done() override { steps_.done(std::move(replier_)); }
  void Drop() override {
    if (IsAwaited()) replier_->Fail(api::ToStatus(api::EtcdError::kRequestTooManyRequests));
  }

 private:
  std::unique_ptr<api::Replier> replier_;
  const Steps steps_;
};

PasswordWork::PasswordWork(io::Loop& loop, process::Host* host)
    : work_(
          loop,
          host == nullptr ? io::NewcomerWork::Workers() : host->NewcomerWorkers(loop, "passwords"),
          kWaitingMax) {}

void PasswordWork::AddMetrics(metrics::Registry& registry) {
  work_.AddMetrics(registry, "logins", "Logins and password changes");
}

void PasswordWork::Add(const io::Origin& client, std::unique_ptr<api::Replier> replier,
                       Steps steps) {
  work_.Add(io::FlowOf(client), std::make_unique<Job>(std::move(replier), std::move(steps)));
}

}  // namespace coppice::node
