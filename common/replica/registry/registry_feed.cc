#include "common/replica/registry/registry_feed.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace coppice::replica {
namespace {

std::size_t SizeOf(const RegistryChanges& changes) {
  return sizeof(RegistryChanges) + changes.fields.size();
}

}  // namespace

void RegistryFeed::Changed(RegistryChangesPtr changes) {
  changed_ = true;
  since_.clear();
  const bool whole = changes->from == 0;
  if (whole) {
    registry_.Clear();
    Forget();
  }
  std::vector<Registration> touched;
  COPPICE_CHECK(registry_.Update(changes->Frame(), whole ? nullptr : &touched),
                "a node's own changes follow each other");
  if (whole) {
    backend_floor_ = registry_.version();
    return;
  }
  NoteForPartialCopies(touched);
  history_bytes_ += SizeOf(*changes);
  history_.push_back(std::move(changes));
  while (history_bytes_ > options_.history_bytes) {
    history_bytes_ -= SizeOf(*history_.front());
    history_.pop_front();
  }
}

void RegistryFeed::NoteForPartialCopies(const std::vector<Registration>& touched) {
  for (const Registration& node : touched) {
    if (node.role == NodeRole::kProxy && registry_.FindBan(node.id) == nullptr) {
      changed_ids_.insert(node.id);
      changed_names_.insert(node.name);
      continue;
    }
    backends_changed_ = true;
    backends_.reset();
    backend_history_.push_back({registry_.version(), node.id});
  }
  while (backend_history_.size() > options_.backend_changes) {
    backend_floor_ = backend_history_.front().version;
    backend_history_.pop_front();
  }
}

void RegistryFeed::Forget() {
  backend_history_.clear();
  backends_.reset();
  backends_changed_ = true;
  history_.clear();
  history_bytes_ = 0;
  whole_ = nullptr;
}

void RegistryFeed::Follow(std::uint64_t connection, std::uint64_t version,
                          std::vector<Message>& out) {
  partial_followers_.erase(connection);
  std::uint64_t& has = followers_[connection];
  has = version;
  Bring(connection, has, out);
}

void RegistryFeed::FollowPartially(std::uint64_t connection, std::uint64_t version, Owner owner,
                                   std::vector<Message>& out) {
  followers_.erase(connection);
  PartialFollower& follower = partial_followers_[connection];
  follower = {std::move(owner), version};
  BringPartial(connection, follower, out);
}

void RegistryFeed::Leave(std::uint64_t connection) {
  followers_.erase(connection);
  partial_followers_.erase(connection);
}

void RegistryFeed::SendChanges(std::vector<Message>& out) {
  if (!std::exchange(changed_, false)) return;
  for (auto& [connection, version] : followers_) Bring(connection, version, out);
  for (auto& [connection, follower] : partial_followers_) {
    follower.owed = follower.owed || backends_changed_ ||
                    changed_ids_.contains(follower.owner.id) ||
                    changed_names_.contains(follower.owner.name);
    BringPartial(connection, follower, out);
  }
  backends_changed_ = false;
  changed_ids_.clear();
  changed_names_.clear();
  sent_version_ = registry_.version();
}

void RegistryFeed::BringPartial(std::uint64_t connection, PartialFollower& follower,
                                std::vector<Message>& out) {
  if (!follower.owed || follower.version >= registry_.version()) return;
  const std::uint64_t from = follower.version >= backend_floor_ ? follower.version : 0;
  RegistryChanges changes{from, registry_.version(), BackendsSince(from), /*partial=*/true};
  const Owner& owner = follower.owner;
  for (const auto* node :
       {registry_.Find(owner.id), registry_.FindNamesake(owner.name, owner.id)}) {
    if (node != nullptr && node->registration.role == NodeRole::kProxy) {
      Registry::AppendNode(*node, changes.fields);
    }
  }
  out.push_back({connection, std::make_shared<const std::vector<std::string>>(1, changes.Frame())});
  follower.version = registry_.version();
  follower.owed = false;
}

std::string RegistryFeed::BackendsSince(std::uint64_t version) {
  if (version == 0) {
    if (!backends_) registry_.AppendBackends(backends_.emplace());
    return *backends_;
  }
  std::set<NodeId> ids;
  for (auto it = backend_history_.rbegin(); it != backend_history_.rend(); ++it) {
    if (it->version <= version) break;
    ids.insert(it->id);
  }
  std::string fields;
  for (const NodeId id : ids) registry_.AppendBackend(id, fields);
  return fields;
}

// A proxy may know more than this node does yet, from another one.
void RegistryFeed::Bring(std::uint64_t connection, std::uint64_t& version,
                         std::vector<Message>& out) {
  if (version >= registry_.version()) return;
  if (!Remembers(version)) {
    if (whole_ == nullptr || !Remembers(whole_version_)) {
      whole_ = std::make_shared<const std::vector<std::string>>(
          registry_.EncodeFrames(options_.frame_bytes));
      whole_version_ = registry_.version();
    }
    out.push_back({connection, whole_});
    version = whole_version_;
  }
  if (version == registry_.version()) return;
  out.push_back({connection, Since(version)});
  version = registry_.version();
}

std::deque<RegistryChangesPtr>::const_iterator RegistryFeed::FindFrom(std::uint64_t version) const {
  const auto it = std::lower_bound(
      history_.begin(), history_.end(), version,
      [](const RegistryChangesPtr& changes, std::uint64_t v) { return changes->from < v; });
  return it != history_.end() && (*it)->from == version ? it : history_.end();
}

bool RegistryFeed::Remembers(std::uint64_t version) const {
  return version == registry_.version() || FindFrom(version) != history_.end();
}

const RegistryFeed::Frames& RegistryFeed::Since(std::uint64_t version) {
  Frames& frames = since_[version];
  if (frames != nullptr) return frames;
  RegistryChanges all{version, registry_.version(), {}};
  for (auto it = FindFrom(version); it != history_.end(); ++it) all.fields += (*it)->fields;
  frames = std::make_shared<const std::vector<std::string>>(1, all.Frame());
  return frames;
}

}  // namespace coppice::replica
