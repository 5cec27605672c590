#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/replica/registry/registry.h"

namespace coppice::replica {

// RegistryFeed tells proxies what the registry has: the whole contents once, then what changed
// since the version that each of them has. It remembers the recent changes only; a proxy that is
// further behind gets the whole contents again. What several proxies need is encoded once for all.
//
// Pure. Thread: its loop's.
class RegistryFeed {
 public:
  struct Options {
    std::size_t history_bytes = 64U << 10;  // of changes that are remembered
    std::size_t frame_bytes = 256U << 10;   // larger contents leave in several frames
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
  void Leave(std::uint64_t connection) { followers_.erase(connection); }
  // What changed since the last call, for all that follow.
  void SendChanges(std::vector<Message>& out);

  const Registry& registry() const { return registry_; }
  std::uint64_t version() const { return registry_.version(); }

 private:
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
};

}  // namespace coppice::replica
