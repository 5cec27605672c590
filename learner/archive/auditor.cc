#include "learner/archive/auditor.h"

#include <optional>
#include <utility>

#include "common/base/log.h"

namespace coppice::learner {
namespace {

constexpr Micros kListingLogInterval = 60 * kSecond;

}  // namespace

Auditor::Auditor(process::Runtime& runtime, std::shared_ptr<archive::Target> target,
                 metrics::Counter& errors, const ArchiveOptions& options, Events events)
    : loop_(runtime.core()),
      has_file_(options.has_file),
      events_(std::move(events)),
      lister_(runtime, std::move(target), errors, "audit") {}

void Auditor::ChainBegan(const std::string& chain) {
  chain_ = chain;
  audit_.Begin(chain);
  if (!survey_.empty()) own_chains_.insert(chain);
}

void Auditor::Based(const archive::Name& base, const std::deque<archive::Name>& listed) {
  for (const archive::Name& segment : listed) audit_.Listed(segment);
  audit_.Based(base);
  Tick();
}

void Auditor::Shipped(const archive::Name& segment) {
  if (!audit_.Shipped(segment)) Lose("the learner could not check its uploads for too long");
}

void Auditor::Tick() {
  if (lister_.busy() || loop_.now() < paused_until_) return;
  if (!survey_.empty()) return RunSurvey();
  if (const std::optional<Audit::Needs> needs = audit_.Due(loop_.now())) Look(*needs);
}

// A slow listing may end at a chain that has begun meanwhile. Then it is repeated.
void Auditor::RunSurvey() {
  const auto other = std::make_shared<std::string>();
  const auto list = [folder = archive::FolderOf(archive::Kind::kBase, survey_), other,
                     own = own_chains_](archive::Target& target) {
    return target.List(folder, "", [&](const archive::Name& base) {
      if (!own.contains(base.chain)) *other = base.chain;
      return other->empty();
    });
  };
  lister_.RunOnce(list, [this, other](const Status& status) {
    if (!status.ok()) return Failed(status);
    backoff_.Reset();
    if (own_chains_.contains(*other)) return;
    survey_.clear();
    own_chains_.clear();
    if (!other->empty()) events_.had_archive();
    Tick();
  });
}

void Auditor::Look(const Audit::Needs& needs) {
  const auto missing = std::make_shared<std::optional<archive::Name>>();
  const auto look = [needs, missing, has_file = has_file_](archive::Target& target) -> Status {
    COPPICE_ASSIGN_OR_RETURN(*missing, FindMissing(target, needs, has_file));
    return OkStatus();
  };
  lister_.RunOnce(look, [this, needs, missing](const Status& status) {
    if (!status.ok()) return Failed(status);
    backoff_.Reset();
    if (const std::optional<archive::Name>& name = *missing) {
      if (audit_.Missed(loop_.now(), *name)) Lose("the target lost the object " + name->ToString());
      return;
    }
    audit_.Found(needs);
    events_.found();
  });
}

void Auditor::Failed(const Status& status) {
  paused_until_ = loop_.now() + backoff_.Next();
  if (loop_.now() < next_log_) return;
  next_log_ = loop_.now() + kListingLogInterval;
  COPPICE_LOG(kWarn, "cannot list the archive, which a restore needs: {}", MessageOf(status));
}

void Auditor::Lose(const std::string& why) {
  audit_.Begin(chain_);
  events_.lost(why);
}

}  // namespace coppice::learner
