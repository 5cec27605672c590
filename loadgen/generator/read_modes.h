#pragma once

// How reads ask for their consistency, and how replies confirm it. All functions are pure.
//
// A server adds trailers to the reply of any request with coppice-* metadata, which costs CPU on
// both sides. So where linearizable is the listener's default, linearizable reads carry no
// metadata, like those of etcd's clients, and only a sample of them is audited.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/rpc/client.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

constexpr std::string_view kMinRevisionKey = "coppice-min-revision";

// Whether requests to the target may carry coppice-* metadata.
bool SendsMetadata(const Options& options, const Endpoint& target);
// Whether linearizable reads must name their consistency, because the default may be weaker.
bool MustNameLinearizable(const Options& options, const Endpoint& target);
// Returns the metadata that names `mode`.
std::vector<rpc::Header> MetadataNaming(const Options& options, ReadMode mode);

// Whether a connection's nth linearizable read, counted from 1, is audited. An audit sends only a
// minimum revision, so it is served like the reads around it, and its trailers say how.
constexpr bool IsAudited(std::uint64_t nth) {
  return nth % 256 == 0 || nth == 1 || nth == 4 || nth == 16 || nth == 64;
}

// ServedAs collects the trailers of one reply.
struct ServedAs {
  bool by_coppice = false;
  std::optional<ReadMode> mode;

  void OnTrailer(std::string_view name, std::string_view value);
};

enum class Verdict : std::uint8_t {
  kUnconfirmed,  // the reply does not say
  kAsAsked,      // includes a leased read that was served as linearizable
  kStricter,
  kWrong,  // weaker, or the server ignored a consistency that only Coppice has
};

Verdict Judge(ReadMode asked, const ServedAs& served);
// Describes a read whose verdict is kWrong.
std::string WrongConsistency(ReadMode asked, const ServedAs& served);

}  // namespace coppice::loadgen
