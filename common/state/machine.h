#pragma once

#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/auth/rules.h"
#include "common/base/entry.h"
#include "common/base/status.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/store.h"
#include "common/replica/lineage.h"
#include "common/replica/membership.h"
#include "common/replica/read_lease/prefixes.h"
#include "common/replica/registry/registry.h"
#include "common/replica/version/cluster_version.h"

namespace coppice::state {

// The store's meta key under which the Raft configuration is kept.
constexpr std::string_view kConfigurationKey = "raft/configuration";

// Whether the entry is an mvcc::ReadLeaseOp.
bool ChangesLeasedPrefixes(const Entry& entry);
// Whether the entry is an mvcc::AuthOp.
bool ChangesRules(const Entry& entry);
// Whether the entry is an mvcc::AttachOp.
bool ChangesAttachment(const Entry& entry);
// Whether applying the entry depends on, or changes, what Machine keeps beside the store.
bool ChangesMoreThanKeys(const Entry& entry);

// Returns the lineage of a snapshot that is about to be installed.
replica::Lineage LineageOf(const mvcc::Generation& snapshot, replica::LogPosition last);

// Machine is everything that committed entries change: keys, alarms, users and roles (in
// mvcc::Store), the registry of nodes, the cluster version, the read lease prefixes, the terms' IDs
// and the Raft configuration. All that an entry changes is in one batch of the store. What is kept
// in memory beside the store changes once the store has taken that batch.
//
// Thread: the store's writer's (mvcc::Store), which may be a worker's for the length of an Apply.
// Took, and whoever reads the registry, are on the core loop's thread, and not beside Load.
// Took may run beside a later Apply unless either batch ChangesMoreThanKeys.
class Machine {
 public:
  explicit Machine(mvcc::Store& store) : store_(store) {}
  Machine(const Machine&) = delete;
  Machine& operator=(const Machine&) = delete;

  // Reads from the store what is kept in memory beside it. At the start.
  Status Load();

  // How many of these entries may be applied at once: one that changes more than keys is the last
  // of its batch.
  static std::size_t BatchSize(std::span<const EntryPtr> entries);

  struct Output {
    mvcc::ApplyOutput store;
    // The last entry changed the registry, or was refused. For Took.
    std::vector<mvcc::MetaWrite> rows;
    replica::MembershipPtr membership{};   // null: unchanged
    replica::ClusterVersionPtr version{};  // null: unchanged
    replica::TermStartsPtr terms{};        // null: unchanged
    replica::Predecessors predecessors{};  // empty: unchanged
    // Set if the last entry was an mvcc::ReadLeaseOp, even if it changed nothing.
    replica::LeasedPrefixesPtr leased_prefixes{};
    replica::Registry::Outcome registry;
    bool rules_changed = false;  // the last entry was an mvcc::AuthOp, even if it was refused
  };
  // Applies one batch, or as much of it as the bounds in `input` allow (mvcc::Store::Apply).
  // `input.meta` is not looked at: it follows from the entries.
  Status Apply(mvcc::ApplyInput input, Output& out);
  // Replaces everything by a snapshot (mvcc::Snapshots::Install). On the core loop's thread, while
  // no Apply is under way.
  Status Install(std::unique_ptr<mvcc::Generation> snapshot);
  // Apply has succeeded. What it has changed of the registry; null: nothing.
  replica::RegistryChangesPtr Took(Output& out);

  mvcc::Store& store() { return store_; }
  const mvcc::Store& store() const { return store_; }
  const replica::Registry& registry() const { return registry_; }
  // Of the last configuration that was applied. Without members: there was none.
  const replica::MembershipPtr& membership() const { return membership_; }
  // The last complete record and the deltas since. Its `storage` also covers what this store holds.
  const replica::ClusterVersionPtr& version() const { return version_; }
  const replica::LeasedPrefixesPtr& leased_prefixes() const { return leased_prefixes_; }
  const replica::TermStartsPtr& terms() const { return terms_; }
  const replica::Predecessors& predecessors() const { return predecessors_; }
  // As of the last batch that Took has seen.
  const auth::RulesPtr& rules() const { return rules_; }
  const mvcc::AttachmentPtr& attachment() const { return attachment_; }

 private:
  struct PrefixChange {
    replica::LeasedPrefixesPtr list;
    bool conflicts = false;
    std::string audit{};
  };

  Status LoadVersion();
  Status LoadLeasedPrefixes();
  PrefixChange PlanPrefixChange(const Entry& entry, std::vector<mvcc::MetaWrite>& rows) const;
  replica::TermStartsPtr PlanTerms(std::span<const EntryPtr> entries,
                                   std::vector<mvcc::MetaWrite>& rows) const;
  replica::Predecessors PlanPredecessors(const Entry& entry,
                                         std::vector<mvcc::MetaWrite>& rows) const;
  replica::ClusterVersionPtr PlanVersion(const Entry& entry,
                                         std::vector<mvcc::MetaWrite>& rows) const;
  void RaiseStorage(MinorVersion needed);

  mvcc::Store& store_;
  replica::Registry registry_;
  auth::RulesPtr rules_ = std::make_shared<const auth::Rules>();
  mvcc::AttachmentPtr attachment_;
  replica::TermStartsPtr terms_ = std::make_shared<const replica::TermStarts>();
  replica::Predecessors predecessors_;
  replica::MembershipPtr membership_ = std::make_shared<const replica::Membership>();
  replica::ClusterVersionPtr version_ = std::make_shared<const replica::ClusterVersion>();
  replica::LeasedPrefixesPtr leased_prefixes_ = std::make_shared<const replica::LeasedPrefixes>();
};

// Where the store's newest view stands.
mvcc::AppliedMark AppliedMarkOf(const mvcc::Store& store);

}  // namespace coppice::state
