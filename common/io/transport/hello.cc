#include "common/io/transport/hello.h"

#include <fmt/format.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "common/base/check.h"
#include "common/base/coding.h"
#include "control.pb.h"

namespace coppice::io {
namespace {

// A restored cluster's ID is the hash of its founders XOR the backup's digest, so voters that were
// meant to form one cluster can be recognized even if their IDs differ.
std::string RestoreDifference(const Hello& ours, const Hello& theirs) {
  if (ours.role != NodeRole::kVoter || theirs.role != NodeRole::kVoter) return {};
  if (ours.restored == theirs.restored ||
      (ours.cluster_id ^ ours.restored.backup) != (theirs.cluster_id ^ theirs.restored.backup)) {
    return {};
  }
  return fmt::format(
      "belongs to another cluster: it {}. Restore every voter from the same file, with the same "
      "options and the same coppicectl",
      DescribeDifference(ours.restored, theirs.restored));
}

}  // namespace

void PutHello(std::string& out, const Hello& hello) {
  PutLe(out, hello.protocol_min);
  PutLe(out, hello.protocol_max);
  PutLe(out, hello.features);
  PutLe(out, hello.cluster_id);
  PutLe(out, hello.node_id);
  PutLe(out, hello.boot_nonce);
  PutLe(out, hello.nonce);
  PutLe(out, hello.directory_id);
  PutLe(out, static_cast<std::uint8_t>(hello.role));
  PutLe(out, static_cast<std::uint8_t>(hello.connection_class));
  PutVarint(out, hello.proof.size());
  out.append(hello.proof);
  PutLe(out, hello.replaced_cluster);
  PutLe(out, hello.version);
  PutLe(out, static_cast<std::uint8_t>(hello.refusal));
  control::HelloOptions options;
  if (hello.auth_enabled) options.set_auth_enabled(*hello.auth_enabled);
  for (const std::string& part :
       {hello.restored.backup == 0 ? std::string() : EncodeRestoredState(hello.restored),
        options.SerializeAsString()}) {
    PutVarint(out, part.size());
    out.append(part);
  }
}

bool ReadHello(std::string_view bytes, Hello& hello) {
  WireReader reader(bytes);
  std::uint8_t role = 0;
  std::uint8_t connection_class = 0;
  std::string_view proof;
  const bool whole = reader.Fixed(hello.protocol_min) && reader.Fixed(hello.protocol_max) &&
                     reader.Fixed(hello.features) && reader.Fixed(hello.cluster_id) &&
                     reader.Fixed(hello.node_id) && reader.Fixed(hello.boot_nonce) &&
                     reader.Fixed(hello.nonce) && reader.Fixed(hello.directory_id) &&
                     reader.Fixed(role) && reader.Fixed(connection_class) && reader.Bytes(proof);
  if (!whole || role < 1 || role > 3 || connection_class < 1 || connection_class > 4) return false;
  hello.role = static_cast<NodeRole>(role);
  hello.connection_class = static_cast<ConnectionClass>(connection_class);
  hello.proof = proof;
  std::uint8_t refusal = 0;
  if (!reader.Fixed(hello.replaced_cluster) || !reader.Fixed(hello.version) ||
      !reader.Fixed(refusal)) {
    hello.version = kUnknownVersion;  // RefusalOf gives the advice
    return true;
  }
  hello.refusal = static_cast<PeerRefusal>(refusal);
  if (std::string_view restored; reader.Bytes(restored)) {
    hello.restored = DecodeRestoredState(restored);
  }
  if (std::string_view rest; reader.Bytes(rest)) {
    control::HelloOptions options;
    if (!options.ParseFromArray(rest.data(), static_cast<int>(rest.size()))) return false;
    if (options.has_auth_enabled()) hello.auth_enabled = options.auth_enabled();
  }
  return true;
}

std::string MakeProof(std::string_view secret, bool acceptor, std::uint64_t dialer_nonce,
                      std::uint64_t acceptor_nonce) {
  if (secret.empty()) return {};
  std::string text = acceptor ? "coppice acceptor" : "coppice dialer";
  PutLe(text, dialer_nonce);
  PutLe(text, acceptor_nonce);
  unsigned char digest[EVP_MAX_MD_SIZE];
  unsigned int size = 0;
  const unsigned char* const done =
      HMAC(EVP_sha256(), secret.data(), static_cast<int>(secret.size()),
           reinterpret_cast<const unsigned char*>(text.data()), text.size(), digest, &size);
  COPPICE_CHECK(done != nullptr, "OpenSSL provides HMAC-SHA256 for the peer secret");
  return {reinterpret_cast<const char*>(digest), size};
}

std::string RefusalOf(const Hello& ours, const Hello& theirs) {
  if (IsTooOld(theirs)) {
    return fmt::format(
        "runs a release before {0}, which cannot run beside {1}: upgrade every node to {0} first, "
        "or stop all nodes and start {1} on their data",
        VersionName(kPreviousVersion), VersionName(kOwnVersion));
  }
  if (theirs.protocol_max < ours.protocol_min || theirs.protocol_min > ours.protocol_max) {
    return fmt::format(
        "speaks transport versions {}..{}, this process {}..{}: upgrade the older one",
        theirs.protocol_min, theirs.protocol_max, ours.protocol_min, ours.protocol_max);
  }
  if (std::string difference = RestoreDifference(ours, theirs); !difference.empty()) {
    return difference;
  }
  if (ours.cluster_id == 0 || theirs.cluster_id == 0 || ours.cluster_id == theirs.cluster_id) {
    return {};
  }
  const char* const to_join =
      ours.role == NodeRole::kVoter && theirs.role == NodeRole::kVoter
          ? ". To join it, a voter of the old one needs an empty data directory, `member add`, and "
            "--initial-cluster-state existing"
          : "";
  if (theirs.replaced_cluster == ours.cluster_id) {
    return fmt::format(
        "has left our cluster {:x} and formed cluster {:x} with --force-new-cluster{}",
        ours.cluster_id, theirs.cluster_id, to_join);
  }
  if (ours.replaced_cluster == theirs.cluster_id) {
    return fmt::format(
        "still belongs to cluster {:x}, which our cluster {:x} replaced with --force-new-cluster{}",
        theirs.cluster_id, ours.cluster_id, to_join);
  }
  return fmt::format(
      "has cluster id {:x}, ours is {:x}: it belongs to another cluster (check --initial-cluster, "
      "--initial-cluster-token and --upstream)",
      theirs.cluster_id, ours.cluster_id);
}

}  // namespace coppice::io
