#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <set>
#include <string>

#include "learner/archive/audit.h"
#include "learner/archive/options.h"
#include "learner/archive/uploader.h"

namespace coppice::learner {

// Auditor lists the target: once at the start, and then whenever its Audit is due. It has its own
// thread, so that neither a slow upload nor a slow listing delays the other. Thread: the core
// loop's.
class Auditor {
 public:
  struct Events {
    // An earlier process has archived under this learner's name.
    std::function<void()> had_archive;
    std::function<void()> found;  // all that the last moment needs
    // The last moment needs a new base. The audit has forgotten all objects.
    std::function<void(const std::string& why)> lost;
  };

  // `runtime` and `errors` outlive it. `options` gives has_file.
  Auditor(process::Runtime& runtime, std::shared_ptr<archive::Target> target,
          metrics::Counter& errors, const ArchiveOptions& options, Events events);

  // Looks for earlier bases of this learner, until a listing succeeds. Before any other call.
  void Survey(const std::string& learner) { survey_ = archive::LearnerFolder(learner); }
  void ChainBegan(const std::string& chain);
  // `listed` are segments after the base, of an earlier process.
  void Based(const archive::Name& base, const std::deque<archive::Name>& listed = {});
  void Shipped(const archive::Name& segment);
  // Call it about once a second.
  void Tick();

  Time found_at() const { return audit_.found_at(); }

 private:
  void RunSurvey();
  void Look(const Audit::Needs& needs);
  void Failed(const Status& status);
  void Lose(const std::string& why);

  io::Loop& loop_;
  const std::function<bool(const archive::Name&)> has_file_;
  const Events events_;
  Audit audit_;
  std::string chain_;
  std::string survey_;                // the folder; empty once it is listed
  std::set<std::string> own_chains_;  // that began before then
  Backoff backoff_{kSecond, Audit::kInterval};
  Time paused_until_ = 0;
  Time next_log_ = 0;
  Uploader lister_;
};

}  // namespace coppice::learner
