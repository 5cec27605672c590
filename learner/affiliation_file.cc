#include "learner/affiliation_file.h"

#include <fmt/format.h>

#include <cstddef>
#include <string_view>

#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/io/disk/replace_file.h"
#include "common/process/data_dir/data_dir.h"

namespace coppice::learner {
namespace {

constexpr std::uint64_t kAffiliationMagic = 0x316c696666414301;  // and the format's version
constexpr std::size_t kAffiliationBytesMax = 16U << 10;

bool DecodeAffiliation(std::string_view bytes, links::Affiliation& out) {
  if (bytes.size() < sizeof(std::uint32_t)) return false;
  const std::string_view summed = bytes.substr(0, bytes.size() - sizeof(std::uint32_t));
  if (GetLe<std::uint32_t>(bytes.data() + summed.size()) != Crc32c(0, summed)) return false;
  WireReader in(summed);
  std::uint64_t magic = 0;
  std::uint8_t provisional = 0;
  std::string_view terms;
  bool whole = in.Fixed(magic) && magic == kAffiliationMagic && in.Fixed(out.cluster_id) &&
               in.Fixed(out.forced_from) && in.Fixed(provisional) && in.Bytes(terms);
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
  const auto file = disk.Open(path, io::Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kNotFound) return links::Affiliation{cluster_id};
  if (!file.ok()) return process::WrongDataDir(file.status());
  std::string bytes;
  COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, kAffiliationBytesMax, bytes));
  links::Affiliation saved;
  if (!DecodeAffiliation(bytes, saved)) {
    return MakeStatus(StatusCode::kDataLoss,
                      fmt::format("{} is corrupt: delete that file, which holds no keys", path));
  }
  if (saved.cluster_id == cluster_id) return saved;
  return links::Affiliation{.cluster_id = cluster_id, .abandoned = saved.abandoned};
}

Status SaveAffiliation(io::Disk& disk, const std::string& directory,
                       const links::Affiliation& affiliation) {
  std::string bytes;
  PutLe(bytes, kAffiliationMagic);
  PutLe(bytes, affiliation.cluster_id);
  PutLe(bytes, affiliation.forced_from);
  PutLe(bytes, static_cast<std::uint8_t>(affiliation.provisional));
  const std::string terms = replica::EncodeTermStarts(*affiliation.lineage.terms);
  PutVarint(bytes, terms.size());
  bytes += terms;
  for (const links::Predecessor& old : affiliation.abandoned) {
    PutLe(bytes, old.cluster_id);
    PutLe(bytes, old.first_term_id);
  }
  PutLe(bytes, Crc32c(0, bytes));
  return io::ReplaceFile(disk, directory + "/affiliation", bytes);
}

}  // namespace coppice::learner
