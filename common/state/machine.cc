#include "common/state/machine.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "common/auth/access.h"
#include "common/auth/change.h"
#include "common/base/control_entry.h"
#include "common/base/log.h"
#include "common/mvcc/generation.h"
#include "common/mvcc/leases.h"
#include "common/mvcc/meta.h"

namespace coppice::state {
namespace {

constexpr std::string_view kClusterVersionKey = "cluster/version";

MinorVersion VersionFor(const replica::Membership& membership) {
  MinorVersion needed = kFirstVersion;
  for (const replica::Member& member : membership.members) {
    needed = std::max(needed, replica::VersionForPeerUrls(member.peer_urls));
  }
  return needed;
}

// Releases 0.1 and 0.2 share format 1, and 0.4 to 0.6 share format 3.
std::string StoreFormatOf(MinorVersion version) {
  static_assert(mvcc::kFormatVersionMax == 4);
  return std::to_string(version == kAttachVersion ? 4 : version - 1);
}

bool HasTermId(const Entry& entry) {
  return entry.kind() == RecordKind::kNoop && !entry.payload().empty();
}

StatusOr<replica::MembershipPtr> MembershipOf(std::string_view configuration) {
  auto membership = std::make_shared<replica::Membership>();
  if (configuration.empty() || replica::MembershipIn(configuration, *membership)) {
    return membership;
  }
  return MakeStatus(StatusCode::kDataLoss, "the configuration in the store is malformed");
}

}  // namespace

// New rules are thus published before anything that is written after them is in the store.
bool ChangesMoreThanKeys(const Entry& entry) {
  const ControlKind kind = ControlKindOf(entry);
  return (kind != ControlKind::kNone && kind != ControlKind::kStamp) ||
         entry.kind() == RecordKind::kConfiguration || ChangesRules(entry) ||
         ChangesLeasedPrefixes(entry) || ChangesAttachment(entry) || HasTermId(entry);
}

bool ChangesLeasedPrefixes(const Entry& entry) {
  return entry.kind() == RecordKind::kCommand && mvcc::IsReadLeaseCommand(entry.payload());
}

bool ChangesRules(const Entry& entry) {
  return entry.kind() == RecordKind::kCommand && mvcc::IsAuthCommand(entry.payload());
}

bool ChangesAttachment(const Entry& entry) {
  return entry.kind() == RecordKind::kCommand && mvcc::IsAttachCommand(entry.payload());
}

replica::Lineage LineageOf(const mvcc::Generation& snapshot, replica::LogPosition last) {
  const auto read = [&snapshot](std::string_view key) {
    std::string row;
    // A snapshot may lack the row. Install reports any other error.
    (void)static_cast<const mvcc::GenerationImpl&>(snapshot).engine->Get(
        mvcc::KvEngine::Family::kMeta, key, row);
    return row;
  };
  return {replica::DecodeTermStarts(read(replica::kTermStartsKey)), last,
          replica::DecodePredecessors(read(replica::kPredecessorsKey))};
}

Status Machine::Load() {
  registry_.Clear();
  COPPICE_ASSIGN_OR_RETURN(const std::string configuration, store_.GetMeta(kConfigurationKey));
  COPPICE_ASSIGN_OR_RETURN(membership_, MembershipOf(configuration));
  COPPICE_ASSIGN_OR_RETURN(const std::string terms, store_.GetMeta(replica::kTermStartsKey));
  terms_ = replica::DecodeTermStarts(terms);
  COPPICE_ASSIGN_OR_RETURN(const std::string earlier, store_.GetMeta(replica::kPredecessorsKey));
  predecessors_ = replica::DecodePredecessors(earlier);
  COPPICE_RETURN_IF_ERROR(LoadVersion());
  COPPICE_RETURN_IF_ERROR(LoadLeasedPrefixes());
  return store_.ScanMeta(replica::Registry::kPrefix,
                         [this](std::string_view key, std::string_view value) {
                           if (registry_.LoadRow(key, value)) return;
                           COPPICE_LOG(kError, "registry: a damaged row was skipped");
                         });
}

Status Machine::LoadVersion() {
  COPPICE_ASSIGN_OR_RETURN(const std::string record, store_.GetMeta(kClusterVersionKey));
  COPPICE_ASSIGN_OR_RETURN(const std::string format, store_.GetMeta(mvcc::kMetaFormat));
  auto version = std::make_shared<replica::ClusterVersion>();
  if (!record.empty() && !replica::DecodeClusterVersion(record, *version)) {
    return MakeStatus(StatusCode::kDataLoss, "the cluster version in the store is malformed");
  }
  version_ = std::move(version);
  RaiseStorage(VersionFor(*membership_));
  store_.Visit([this](const mvcc::ReadView& view) {
    if (mvcc::LeaseCount(view) > 0) RaiseStorage(kLeasesVersion);
    rules_ = view.rules;
    attachment_ = view.attachment;
  });
  for (const MinorVersion marked : {kAuthVersion, kReadLeasesVersion, kAttachVersion}) {
    if (format == StoreFormatOf(marked)) RaiseStorage(marked);
  }
  return OkStatus();
}

Status Machine::LoadLeasedPrefixes() {
  COPPICE_ASSIGN_OR_RETURN(const std::string row, store_.GetMeta(replica::kLeasedPrefixesKey));
  auto list = std::make_shared<replica::LeasedPrefixes>();
  if (!replica::DecodeLeasedPrefixes(row, *list)) {
    return MakeStatus(StatusCode::kDataLoss, "the read lease prefixes in the store are malformed");
  }
  leased_prefixes_ = std::move(list);
  return OkStatus();
}

// The store checks the actor against the same rules, and reports a refusal.
Machine::PrefixChange Machine::PlanPrefixChange(const Entry& entry,
                                                std::vector<mvcc::MetaWrite>& rows) const {
  if (kReadLeasesVersion >= version_->storage) {
    rows.push_back({std::string(mvcc::kMetaFormat), StoreFormatOf(kReadLeasesVersion)});
  }
  mvcc::Command command;
  mvcc::Actor actor;
  if (!mvcc::DecodeCommand(entry.payload(), command, &actor) ||
      auth::CheckApplied(*rules_, actor, command, {}) != mvcc::Error::kNone) {
    return {leased_prefixes_};
  }
  const auto& op = std::get<mvcc::ReadLeaseOp>(command);
  StatusOr<replica::LeasedPrefixes> next = replica::ChangePrefixes(*leased_prefixes_, op);
  if (!next.ok() || *next == *leased_prefixes_) return {leased_prefixes_, !next.ok()};
  rows.push_back({std::string(replica::kLeasedPrefixesKey), replica::EncodeLeasedPrefixes(*next)});
  return {std::make_shared<const replica::LeasedPrefixes>(*std::move(next)), false,
          fmt::format("{} {} (entry {})", auth::Describe(actor), replica::Describe(op),
                      entry.index().value())};
}

replica::TermStartsPtr Machine::PlanTerms(std::span<const EntryPtr> entries,
                                          std::vector<mvcc::MetaWrite>& rows) const {
  Term previous;
  store_.Visit([&previous](const mvcc::ReadView& view) { previous = view.term; });
  if (entries.size() > 1) previous = entries[entries.size() - 2]->term();
  replica::TermStartsPtr terms = replica::Extended(terms_, *entries.back(), previous);
  if (terms == terms_) return nullptr;
  rows.push_back({std::string(replica::kTermStartsKey), replica::EncodeTermStarts(*terms)});
  return terms;
}

// They have a row of their own, because a version record in an old log may lack them.
replica::Predecessors Machine::PlanPredecessors(const Entry& entry,
                                                std::vector<mvcc::MetaWrite>& rows) const {
  replica::Predecessors all = predecessors_;
  if (!replica::AddPredecessors(all, replica::PredecessorsIn(entry))) return {};
  rows.push_back({std::string(replica::kPredecessorsKey), replica::EncodePredecessors(all)});
  return all;
}

// Returns null unless the entry is a version record or a delta. The row is a complete record.
replica::ClusterVersionPtr Machine::PlanVersion(const Entry& entry,
                                                std::vector<mvcc::MetaWrite>& rows) const {
  const ControlKind kind = ControlKindOf(entry);
  if (kind != ControlKind::kClusterVersion && kind != ControlKind::kVersionDelta) return nullptr;
  replica::ClusterVersion version;
  replica::VersionDelta delta;
  if (replica::DecodeClusterVersion(entry.payload(), version)) {
    rows.push_back({std::string(kClusterVersionKey), std::string(entry.payload())});
    version.storage = std::max(version.storage, version_->storage);
  } else if (version_->decided() && replica::DecodeVersionDelta(entry.payload(), delta)) {
    version = *version_;
    for (const auto& [id, node] : delta) version.Set(id, node);
    rows.push_back({std::string(kClusterVersionKey), replica::EncodeClusterVersion(version)});
  } else {
    return nullptr;
  }
  return std::make_shared<const replica::ClusterVersion>(std::move(version));
}

void Machine::RaiseStorage(MinorVersion needed) {
  if (needed <= version_->storage) return;
  auto raised = std::make_shared<replica::ClusterVersion>(*version_);
  raised->storage = needed;
  version_ = std::move(raised);
}

std::size_t Machine::BatchSize(std::span<const EntryPtr> entries) {
  const auto last = std::find_if(entries.begin(), entries.end(),
                                 [](const EntryPtr& entry) { return ChangesMoreThanKeys(*entry); });
  return static_cast<std::size_t>(last - entries.begin()) + (last == entries.end() ? 0 : 1);
}

Status Machine::Apply(mvcc::ApplyInput input, Output& out) {
  const Entry& last = *input.entries.back();
  std::vector<mvcc::MetaWrite> rows;
  PrefixChange prefixes;
  if (replica::ClusterVersionPtr version = PlanVersion(last, rows)) {
    out.version = std::move(version);
    out.terms = PlanTerms(input.entries, rows);
    out.predecessors = PlanPredecessors(last, rows);
    input.meta = rows;
  } else if (ControlKindOf(last) == ControlKind::kRegistryChange) {
    out.registry = registry_.Plan(last.index(), last.payload(), out.rows);
    input.meta = out.rows;
  } else if (last.kind() == RecordKind::kConfiguration) {
    rows.push_back({std::string(kConfigurationKey), std::string(last.payload())});
    COPPICE_ASSIGN_OR_RETURN(out.membership, MembershipOf(last.payload()));
    const MinorVersion needed = VersionFor(*out.membership);
    if (needed > kLeasesVersion && needed >= version_->storage) {
      rows.push_back({std::string(mvcc::kMetaFormat), StoreFormatOf(needed)});
    }
    input.meta = rows;
  } else if (ChangesRules(last)) {
    out.rules_changed = true;
    if (kAuthVersion >= version_->storage) {
      rows.push_back({std::string(mvcc::kMetaFormat), StoreFormatOf(kAuthVersion)});
    }
    input.meta = rows;
  } else if (ChangesLeasedPrefixes(last)) {
    prefixes = PlanPrefixChange(last, rows);
    input.meta = rows;
  } else if (ChangesAttachment(last)) {
    rows.push_back({std::string(mvcc::kMetaFormat), StoreFormatOf(kAttachVersion)});
    input.meta = rows;
  } else if (HasTermId(last)) {
    out.terms = PlanTerms(input.entries, rows);
    input.meta = rows;
  }
  const Status status = store_.Apply(input, out.store);
  const bool whole = status.ok() && !out.store.too_long && out.store.applied == last.index();
  if (!whole) {
    out.rows.clear();
    out.registry = {};
    out.membership = nullptr;
    out.version = nullptr;
    out.terms = nullptr;
    out.predecessors.clear();
    out.rules_changed = false;
    return status;
  }
  out.leased_prefixes = std::move(prefixes.list);
  if (!prefixes.audit.empty()) out.store.audit.push_back(std::move(prefixes.audit));
  auto& results = out.store.results;
  if (prefixes.conflicts && !results.empty() && results.back().first == last.index()) {
    results.back().second.error = mvcc::Error::kPrefixesChanged;
  }
  return status;
}

Status Machine::Install(std::unique_ptr<mvcc::Generation> snapshot) {
  COPPICE_RETURN_IF_ERROR(store_.snapshots().Install(std::move(snapshot)));
  return Load();
}

replica::RegistryChangesPtr Machine::Took(Output& out) {
  if (!out.registry.refused.empty()) COPPICE_LOG(kWarn, "registry: {}", out.registry.refused);
  for (const mvcc::MetaWrite& row : out.rows) registry_.Take(row);
  if (out.version != nullptr) version_ = std::move(out.version);
  if (out.terms != nullptr) terms_ = std::move(out.terms);
  if (!out.predecessors.empty()) predecessors_ = std::move(out.predecessors);
  if (!out.store.leases.empty()) RaiseStorage(kLeasesVersion);
  if (out.rules_changed) {
    RaiseStorage(kAuthVersion);
    store_.Visit([this](const mvcc::ReadView& view) { rules_ = view.rules; });
  }
  if (out.store.attachment_changed) {
    RaiseStorage(kAttachVersion);
    store_.Visit([this](const mvcc::ReadView& view) { attachment_ = view.attachment; });
  }
  if (out.leased_prefixes != nullptr) {
    leased_prefixes_ = std::move(out.leased_prefixes);
    RaiseStorage(kReadLeasesVersion);
  }
  for (const std::string& line : out.store.audit) COPPICE_LOG(kInfo, "audit: {}", line);
  if (out.membership != nullptr) {
    membership_ = std::move(out.membership);
    RaiseStorage(VersionFor(*membership_));
  }
  if (!out.registry.changed) return nullptr;
  return std::make_shared<const replica::RegistryChanges>(std::move(out.registry.changes));
}

mvcc::AppliedMark AppliedMarkOf(const mvcc::Store& store) {
  mvcc::AppliedMark mark;
  store.Visit([&](const mvcc::ReadView& view) { mark = {view.applied, view.term, view.revision}; });
  return mark;
}

}  // namespace coppice::state
