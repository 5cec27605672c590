#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/auth/rules.h"
#include "voter/attach/calls.h"

namespace coppice::attach {

// RulesDifference compares two readings of etcd's users and roles.
struct RulesDifference {
  RulesDifference() = default;
  RulesDifference(const auth::Rules& before, const auth::Rules& after);

  // Additions, and deleted users and roles. Each has raised etcd's auth revision by one.
  std::uint64_t changes = 0;
  // Something else is gone. Recreating one user or role can remove any number of rights.
  bool revoked = false;
  std::vector<std::string> users;  // that are new or have gained a role, ascending
  std::vector<std::string> roles;  // that are new or have gained a permission, ascending
};

// RulesReader reads etcd's users and roles once. Each call costs etcd a log entry, so they are sent
// in paced batches.
//
// A quick pass reads the names, the new entries and those that have just changed. It succeeds if
// that accounts for the whole rise of etcd's auth revision. A full pass reads every entry and
// always succeeds, even if etcd keeps changing. Pure. It must outlive its calls.
class RulesReader {
 public:
  static constexpr Micros kBatchInterval = 200 * kMillisecond;
  static constexpr std::size_t kBatchEntries = 40;

  enum class Outcome : std::uint8_t {
    kRunning,
    kRaced,        // a quick pass may have missed a change that etcd made meanwhile
    kMissed,       // a quick pass has missed an earlier change
    kExplained,    // rules() are etcd's at their revision, and no password has changed
    kUnexplained,  // rules() have all changes up to their revision; Context::logins are rechecked
  };
  struct Plan {
    bool enabled = false;  // as etcd has reported before this pass
    std::uint64_t revision = 0;
    bool full = false;
    RulesDifference recent{};
  };

  RulesReader(Context& context, Calls& calls, Plan plan);

  void Step();
  Time NextDeadline() const;
  Outcome outcome() const { return outcome_; }
  const auth::Rules& before() const { return *before_; }
  const auth::Rules& rules() const { return rules_; }
  const RulesDifference& difference() const { return difference_; }

 private:
  // Each begins when all calls of the one before are answered.
  enum class Stage : std::uint8_t { kNames, kUsers, kRoles, kRevision, kHolders, kPasswords };

  template <typename Response, typename Request, typename Take>
  void Ask(api::Method method, const Request& request, Take take);
  template <typename Entry>
  void Put(auth::Table<Entry>& table, std::shared_ptr<const Entry> entry);
  void Advance();
  void ChooseEntries();
  void Judge();
  void ReadUser(const std::string& name);
  void ReadRole(const std::string& name);
  void TryPassword(const std::string& name);

  Context& context_;
  Calls& calls_;
  Plan plan_;
  const auth::RulesPtr before_;
  const std::shared_ptr<auth::Table<auth::User>> users_;
  const std::shared_ptr<auth::Table<auth::Role>> roles_;
  auth::Rules rules_;  // of these tables
  std::size_t bytes_ = 0;
  RulesDifference difference_;
  Stage stage_ = Stage::kNames;
  Outcome outcome_ = Outcome::kRunning;
  std::vector<std::string> left_;  // the names that this stage has yet to ask about
  std::vector<std::string> role_names_;
  int unanswered_ = 0;
  Time batch_at_ = 0;
};

}  // namespace coppice::attach
