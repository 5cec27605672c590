#include "common/tls/pem_files.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include <string_view>

#include "absl/strings/match.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "common/base/pem_text.h"
#include "common/io/settings_file.h"

namespace coppice::tls {
namespace {

Status InvalidFile(const std::string& path, std::string_view what) {
  ERR_clear_error();
  return MakeStatus(StatusCode::kInvalidArgument, fmt::format("{}: {}", path, what));
}

// The result borrows `bytes`.
std::unique_ptr<BIO, Freed<BIO_free_all>> MemoryBio(const std::string& bytes) {
  BIO* const bio = BIO_new_mem_buf(bytes.data(), static_cast<int>(bytes.size()));
  COPPICE_CHECK(bio != nullptr, "memory for reading a file");
  return {bio, {}};
}

int NoPassphrase(char* /*out*/, int /*size*/, int /*writing*/, void* /*data*/) {
  return -1;
}

template <typename Ptr, typename Reader>
StatusOr<std::vector<Ptr>> ReadPemBlocks(const std::string& path, const std::string& pem,
                                         std::string_view type, Reader read) {
  ERR_clear_error();
  const auto input = MemoryBio(pem);
  std::vector<Ptr> blocks;
  while (auto* const block = read(input.get(), nullptr, NoPassphrase, nullptr)) {
    blocks.emplace_back(block);
  }
  if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) {
    return InvalidFile(path, fmt::format("{} number {} is truncated or corrupt ({})", type,
                                         blocks.size() + 1, LastError()));
  }
  if (blocks.empty()) return InvalidFile(path, fmt::format("no {} in PEM format found", type));
  ERR_clear_error();
  return blocks;
}

std::size_t CountCrlMarkers(const std::string& pem) {
  std::size_t markers = 0;
  for (const absl::string_view line : absl::StrSplit(pem, '\n')) {
    if (absl::StartsWith(line, "#")) continue;
    if (absl::StrContains(line, "BEGIN X509 CRL")) ++markers;
    if (absl::StrContains(line, "END X509 CRL")) ++markers;
  }
  return markers;
}

// Consumes the DER CRLs at the start of `bytes`, and any newlines after them.
std::vector<RevokedPtr> ConsumeDerCrls(std::string_view& bytes) {
  std::vector<RevokedPtr> lists;
  while (!bytes.empty()) {
    const auto* const begin = reinterpret_cast<const unsigned char*>(bytes.data());
    const unsigned char* end = begin;
    RevokedPtr list(d2i_X509_CRL(nullptr, &end, static_cast<long>(bytes.size())));
    if (list == nullptr) break;
    lists.push_back(std::move(list));
    bytes.remove_prefix(static_cast<std::size_t>(end - begin));
    while (bytes.starts_with('\n') || bytes.starts_with('\r')) bytes.remove_prefix(1);
  }
  return lists;
}

// Whether a DER CRL starts anywhere in `bytes`.
bool ContainsDerCrl(std::string_view bytes) {
  for (; bytes.size() > 1; bytes.remove_prefix(1)) {
    const bool long_sequence = bytes[0] == 0x30 && static_cast<unsigned char>(bytes[1]) > 0x80;
    if (long_sequence && !ConsumeDerCrls(bytes).empty()) return true;
  }
  return false;
}

}  // namespace

StatusOr<std::vector<CertificatePtr>> ReadCertificates(const std::string& path) {
  COPPICE_ASSIGN_OR_RETURN(const std::string bytes, io::ReadSettingsFile(path));
  return ReadPemBlocks<CertificatePtr>(path, NormalizePem(bytes), "certificate",
                                       PEM_read_bio_X509_AUX);
}

StatusOr<KeyPtr> ReadPrivateKey(const std::string& path) {
  COPPICE_ASSIGN_OR_RETURN(const std::string bytes, io::ReadSettingsFile(path));
  const std::string pem = NormalizePem(bytes);
  KeyPtr key(PEM_read_bio_PrivateKey(MemoryBio(pem).get(), nullptr, NoPassphrase, nullptr));
  if (key != nullptr) return key;
  return InvalidFile(path, absl::StrContains(pem, "ENCRYPTED")
                               ? "the private key is encrypted; decrypt it with `openssl pkey`"
                               : "no valid private key in PEM format found");
}

StatusOr<std::vector<RevokedPtr>> ReadCrls(const std::string& path) {
  COPPICE_ASSIGN_OR_RETURN(const std::string bytes, io::ReadSettingsFile(path));
  const std::string pem = NormalizePem(bytes);
  const std::size_t markers = CountCrlMarkers(pem);
  if (markers == 0) {
    std::string_view rest = bytes;
    std::vector<RevokedPtr> der = ConsumeDerCrls(rest);
    if (der.empty()) return InvalidFile(path, "no CRL in PEM or DER format found");
    if (rest.empty()) return der;
    return InvalidFile(path, fmt::format("CRL number {} is truncated or corrupt", der.size() + 1));
  }
  // OpenSSL takes DER, or a block with a damaged first line, for a comment. A skipped CRL would
  // let revoked certificates in.
  if (ContainsDerCrl(bytes)) {
    return InvalidFile(path, "PEM and DER are mixed; convert each CRL with `openssl crl`");
  }
  auto lists = ReadPemBlocks<RevokedPtr>(path, pem, "CRL", PEM_read_bio_X509_CRL);
  if (lists.ok() && markers != 2 * lists->size()) {
    return InvalidFile(path, "a \"-----BEGIN X509 CRL-----\" line is missing or damaged");
  }
  return lists;
}

}  // namespace coppice::tls
