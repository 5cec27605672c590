#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/replica/registry/registry.h"

namespace coppice::replica {

// RegistryFeed tells proxies what the registry has: the whole contents once, then what changed
// since the version that each of them has. It remembers the recent changes only; a proxy that is
// further behind gets the whole contents again. What several proxies need is encoded once for all.
//
// A follower with a partial copy is sent nothing about other proxies. Each of its frames has its
// own record and that of a proxy with its name, if they exist. After the first frame,
// sent_version() tells it that it has missed nothing.
//
// Pure. Thread: its loop's.
class RegistryFeed {
 public:
  struct Options {
    std::size_t history_bytes = 64U << 10;  // of changes that are remembered
    std::size_t frame_bytes = 256U << 10;   // larger contents leave in several frames
    std::size_t backend_changes = 1024;     // that are remembered for partial copies
  };
  // The proxy that keeps a partial copy.
  struct Owner {
    NodeId id;
    std::string name;
  };
  // Payloads of kRegistry frames; all but the last one with kFlagMore.
  using Frames = std::shared_ptr<const std::vector<std::string>>;
  struct Message {
    std::uint64_t connection = 0;
    Frames frames;
  };

  RegistryFeed() : RegistryFeed(Options()) {}
  explicit RegistryFeed(const Options& options) : options_(options) {}

  // The next change of this node's registry, or its whole contents.
  void Changed(RegistryChangesPtr changes);
  // A proxy wants to hear of changes, and has this version (0: none). It gets at once what it
  // lacks.
  void Follow(std::uint64_t connection, std::uint64_t version, std::vector<Message>& out);
  // The same for a partial copy. Either call replaces the connection's earlier one.
  void FollowPartially(std::uint64_t connection, std::uint64_t version, Owner owner,
                       std::vector<Message>& out);
  void Leave(std::uint64_t connection);
  // What changed since the last call, for all that follow.
  void SendChanges(std::vector<Message>& out);

  const Registry& registry() const { return registry_; }
  std::uint64_t version() const { return registry_.version(); }
  std::uint64_t sent_version() const { return sent_version_; }  // as of the last SendChanges

 private:
  struct PartialFollower {
    Owner owner;
    std::uint64_t version = 0;  // of its last frame
    bool owed = true;           // a frame, as soon as this node has a newer version
  };
  struct BackendChange {
    std::uint64_t version = 0;
    NodeId id;
  };

  void NoteForPartialCopies(const std::vector<Registration>& touched);
  void BringPartial(std::uint64_t connection, PartialFollower& follower, std::vector<Message>& out);
  std::string BackendsSince(std::uint64_t version);
  void Bring(std::uint64_t connection, std::uint64_t& version, std::vector<Message>& out);
  bool Remembers(std::uint64_t version) const;
  std::deque<RegistryChangesPtr>::const_iterator FindFrom(std::uint64_t version) const;
  const Frames& Since(std::uint64_t version);
  void Forget();

  const Options options_;
  Registry registry_;
  std::deque<RegistryChangesPtr> history_;  // each goes on where the one before ends
  std::size_t history_bytes_ = 0;
  std::map<std::uint64_t, std::uint64_t> followers_;  // by connection: the version that they have
  bool changed_ = false;                              // since SendChanges
  // Encoded already: the contents as of a version that is remembered, and what changed since some.
  Frames whole_;
  std::uint64_t whole_version_ = 0;
  std::map<std::uint64_t, Frames> since_;

  std::map<std::uint64_t, PartialFollower> partial_followers_;  // by connection
  std::deque<BackendChange> backend_history_;                   // complete after backend_floor_
  std::uint64_t backend_floor_ = 0;
  std::optional<std::string> backends_;  // Registry::AppendBackends, once it is needed
  std::uint64_t sent_version_ = 0;
  // What has changed since SendChanges.
  bool backends_changed_ = false;
  std::set<NodeId> changed_ids_;
  std::set<std::string> changed_names_;
};

}  // namespace coppice::replica
