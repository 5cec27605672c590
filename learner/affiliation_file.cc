#include "learner/affiliation_file.h"

#include <fmt/format.h>

#include <cstddef>
#include <string_view>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::learner {
namespace {

constexpr std::uint64_t kAffiliationMagic = 0x316c696666414301;  // and the format's version
constexpr std::size_t kAffiliationBytesMax = 16U << 10;

bool DecodeAffiliation(std::string_view bytes, links::Affiliation& out) {
  const auto body = CheckedBody(kAffiliationMagic, bytes);
  if (!body) return false;
  WireReader in(*body);
  std::uint8_t provisional = 0;
  std::string_view terms;
  bool whole = in.Fixed(out.cluster_id) && in.Fixed(out.forced_from) && in.Fixed(provisional) &&
               in.Bytes(terms);
  out.provisional = provisional != 0;
  out.lineage.terms = replica::DecodeTermStarts(terms);
  while (whole && !in.done()) {
    links::Predecessor& old = out.abandoned.emplace_back();
    whole = in.Fixed(old.cluster_id) && in.Fixed(old.first_term_id);
  }
  return whole;
}

}  // namespace

StatusOr<links::Affiliation> LoadAffiliation(io::Disk& disk, const std::string& directory,
                                             std::uint64_t cluster_id) {
  const std::string path = directory + "/affiliation";
  COPPICE_ASSIGN_OR_RETURN(
      const auto bytes, io::ReadIfExists(disk, path, kAffiliationBytesMax, process::WrongDataDir));
  if (!bytes) return links::Affiliation{cluster_id};
  links::Affiliation saved;
  if (!DecodeAffiliation(*bytes, saved)) {
    return MakeStatus(StatusCode::kDataLoss,
                      fmt::format("{} is corrupt: delete that file, which holds no keys", path));
  }
  if (saved.cluster_id == cluster_id) return saved;
  return links::Affiliation{.cluster_id = cluster_id, .abandoned = saved.abandoned};
}

Status SaveAffiliation(io::Disk& disk, const std::string& directory,
                       const links::Affiliation& affiliation) {
  std::string body;
  PutLe(body, affiliation.cluster_id);
  PutLe(body, affiliation.forced_from);
  PutLe(body, static_cast<std::uint8_t>(affiliation.provisional));
  const std::string terms = replica::EncodeTermStarts(*affiliation.lineage.terms);
  PutVarint(body, terms.size());
  body += terms;
  for (const links::Predecessor& old : affiliation.abandoned) {
    PutLe(body, old.cluster_id);
    PutLe(body, old.first_term_id);
  }
  return io::ReplaceFile(disk, directory + "/affiliation", WithChecksum(kAffiliationMagic, body));
}

}  // namespace coppice::learner
