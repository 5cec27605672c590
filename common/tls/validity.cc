#include "common/tls/validity.h"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <span>
#include <tuple>

#include "absl/time/time.h"
#include "common/base/printable.h"

namespace coppice::tls {
namespace {

using CertificateList = std::span<const CertificatePtr>;

constexpr std::int64_t kDueSecondsMax = std::int64_t{30} * 24 * 3600;
// Issuers renew after half to three quarters of the lifetime, which must not raise a warning.
constexpr std::int64_t kDueLifetimeDivisor = 5;
// A new certificate must not make nodes unready because their clocks are a little behind.
constexpr std::int64_t kClockSkewSeconds = 300;
constexpr std::size_t kPathLengthMax = 10;  // Cross-signed CAs can form a cycle.
constexpr std::size_t kShownNameBytesMax = 64;

std::int64_t UnixSeconds(const ASN1_TIME* time) {
  std::tm parts{};
  return ASN1_TIME_to_tm(time, &parts) == 1 ? timegm(&parts) : 0;
}

std::string DateText(std::int64_t seconds) {
  return absl::FormatTime("%Y-%m-%dT%H:%M:%SZ", absl::FromUnixSeconds(seconds),
                          absl::UTCTimeZone());
}

bool IsSameAuthority(const X509* one, const X509* other) {
  return X509_subject_name_cmp(one, other) == 0 &&
         EVP_PKEY_eq(X509_get0_pubkey(one), X509_get0_pubkey(other)) == 1;
}

bool HasCopyOf(CertificateList certificates, const X509* wanted) {
  return std::ranges::any_of(certificates, [wanted](const CertificatePtr& each) {
    return IsSameAuthority(each.get(), wanted);
  });
}

// The signature tells apart an old and a new CA of the same name.
X509* FindIssuer(CertificateList certificates, X509* subject) {
  const auto found = std::ranges::find_if(certificates, [subject](const CertificatePtr& each) {
    return X509_check_issued(each.get(), subject) == X509_V_OK &&
           X509_verify(subject, X509_get0_pubkey(each.get())) == 1;
  });
  return found == certificates.end() ? nullptr : found->get();
}

// Returns the first certificate of `chain` and its issuers, as far as they are known.
std::vector<X509*> PathOf(CertificateList chain, CertificateList trusted) {
  std::vector<X509*> path = {chain.front().get()};
  while (path.size() < kPathLengthMax && X509_self_signed(path.back(), 1) != 1) {
    X509* issuer = FindIssuer(trusted, path.back());
    if (issuer == nullptr) issuer = FindIssuer(chain, path.back());
    if (issuer == nullptr) break;
    path.push_back(issuer);
  }
  return path;
}

// `essential` and `issuers` hold the certificates of that Dependence.
DatedFile DateFile(const LoadedFile& file, const std::vector<X509*>& essential,
                   const std::vector<X509*>& issuers) {
  DatedFile dated{file.use, file.path, {}};
  std::vector<const X509*> listed;
  for (const CertificatePtr& each : file.certificates) {
    const auto same = [&each](const X509* other) { return IsSameAuthority(each.get(), other); };
    Validity validity{Printable(CommonName(*each).substr(0, kShownNameBytesMax)),
                      UnixSeconds(X509_get0_notBefore(each.get())),
                      UnixSeconds(X509_get0_notAfter(each.get()))};
    // Nothing can stand in for the process's own certificate.
    const int skipped = file.use == FileUse::kAuthorities || listed.empty() ? 0 : 1;
    const auto copy = std::find_if(listed.begin() + skipped, listed.end(), same);
    if (copy != listed.end()) {
      Validity& merged = dated.certificates[static_cast<std::size_t>(copy - listed.begin())];
      merged.from = std::min(merged.from, validity.from);
      merged.until = std::max(merged.until, validity.until);
      continue;
    }
    if (std::ranges::any_of(issuers, same)) validity.dependence = Dependence::kIssuer;
    if (std::ranges::count(essential, each.get()) > 0) validity.dependence = Dependence::kEssential;
    listed.push_back(each.get());
    dated.certificates.push_back(std::move(validity));
  }
  return dated;
}

bool IsValidAt(const Validity& certificate, std::int64_t now) {
  return now >= certificate.from - kClockSkewSeconds && now < certificate.until;
}

Finding::State StateAt(const Validity& certificate, std::int64_t now) {
  if (!IsValidAt(certificate, now) && certificate.dependence != Dependence::kSpare) {
    return Finding::State::kInvalid;
  }
  const std::int64_t notice =
      std::min((certificate.until - certificate.from) / kDueLifetimeDivisor, kDueSecondsMax);
  return now >= certificate.until - notice ? Finding::State::kDue : Finding::State::kValid;
}

std::string DescribeAt(const DatedFile& file, const Validity& certificate, std::int64_t now) {
  const std::string which =
      fmt::format("the certificate \"{}\" in {}", certificate.name, Printable(file.path));
  if (now >= certificate.until) {
    return fmt::format(
        "{} expired at {}; {}, or correct the node's clock", which, DateText(certificate.until),
        certificate.dependence == Dependence::kSpare ? "renew or remove it" : "renew it");
  }
  if (IsValidAt(certificate, now)) {
    return fmt::format("{} expires at {}", which, DateText(certificate.until));
  }
  return fmt::format("{} is not valid before {}; replace it, or correct the node's clock", which,
                     DateText(certificate.from));
}

}  // namespace

std::vector<DatedFile> DateFiles(const std::vector<LoadedFile>& files) {
  const auto authorities = std::ranges::find(files, FileUse::kAuthorities, &LoadedFile::use);
  CertificateList trusted;
  if (authorities != files.end()) trusted = authorities->certificates;
  std::vector<DatedFile> dated;
  std::vector<X509*> all_issuers;
  for (const LoadedFile& file : files) {
    if (file.use == FileUse::kAuthorities) continue;
    const std::vector<X509*> path = PathOf(file.certificates, trusted);
    std::vector<X509*> essential = {path.front()};
    // The other end has its own copy of a root, and perhaps of a CA that this process trusts.
    if (path.size() > 1 && X509_self_signed(path[1], 1) != 1 && !HasCopyOf(trusted, path[1])) {
      essential.push_back(path[1]);
    }
    dated.push_back(DateFile(file, essential, path));
    all_issuers.insert(all_issuers.end(), path.begin(), path.end());
  }
  if (authorities != files.end()) dated.push_back(DateFile(*authorities, {}, all_issuers));
  return dated;
}

Finding Judge(const DatedFile& file, std::int64_t now) {
  const auto fails = [now](const Validity& each) {
    return each.dependence == Dependence::kEssential && !IsValidAt(each, now);
  };
  const Validity& worst =
      *std::ranges::max_element(file.certificates, {}, [&](const Validity& each) {
        return std::tuple(fails(each), StateAt(each, now), -each.until);
      });
  const bool none_valid = std::ranges::none_of(
      file.certificates, [now](const Validity& each) { return IsValidAt(each, now); });
  Finding finding{
      .use = file.use,
      .state = none_valid ? Finding::State::kInvalid : StateAt(worst, now),
      .fails_handshakes = none_valid || fails(worst),
      .expiry = std::ranges::min_element(file.certificates, {}, &Validity::until)->until};
  if (finding.state != Finding::State::kValid) finding.text = DescribeAt(file, worst, now);
  return finding;
}

}  // namespace coppice::tls
