#include <openssl/ec.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>

#include "common/tls/certificate.h"

namespace coppice::tls {
namespace {

constexpr long kDaySeconds = 24L * 3600;

std::string AlternativeNames(const std::vector<std::string>& hosts) {
  std::string names;
  for (const std::string& host : hosts) {
    names += (names.empty() ? "" : ",") + std::string(IsIpAddress(host) ? "IP:" : "DNS:") + host;
  }
  return names;
}

bool AddExtension(X509& certificate, int kind, const std::string& value) {
  const std::unique_ptr<X509_EXTENSION, Freed<X509_EXTENSION_free>> extension(
      X509V3_EXT_conf_nid(nullptr, nullptr, kind, value.c_str()));
  return extension != nullptr && X509_add_ext(&certificate, extension.get(), -1) == 1;
}

bool Fill(X509& certificate, const Wanted& wanted, EVP_PKEY& key, const Pair* authority) {
  std::array<unsigned char, 8> serial{};
  if (RAND_bytes(serial.data(), serial.size()) != 1) return false;
  serial[0] &= 0x7f;
  const std::unique_ptr<BIGNUM, Freed<BN_free>> number(
      BN_bin2bn(serial.data(), serial.size(), nullptr));
  if (number == nullptr) return false;
  X509_set_version(&certificate, 2);
  BN_to_ASN1_INTEGER(number.get(), X509_get_serialNumber(&certificate));
  const long end = wanted.days * kDaySeconds;
  X509_gmtime_adj(X509_getm_notBefore(&certificate), std::min(end, 0L) - kDaySeconds);
  X509_gmtime_adj(X509_getm_notAfter(&certificate), end);
  X509_set_pubkey(&certificate, &key);
  X509_NAME* const subject = X509_get_subject_name(&certificate);
  X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8,
                             reinterpret_cast<const unsigned char*>(wanted.name.c_str()), -1, -1,
                             0);
  X509_set_issuer_name(&certificate, authority == nullptr
                                         ? subject
                                         : X509_get_subject_name(authority->certificate.get()));
  const std::string names = AlternativeNames(wanted.hosts);
  const bool extended =
      (names.empty() || AddExtension(certificate, NID_subject_alt_name, names)) &&
      AddExtension(certificate, NID_basic_constraints,
                   authority == nullptr || wanted.intermediate ? "critical,CA:TRUE" : "CA:FALSE");
  EVP_PKEY* const signer = authority == nullptr ? &key : authority->key.get();
  return extended && X509_sign(&certificate, signer, EVP_sha256()) > 0;
}

}  // namespace

StatusOr<Pair> MakePair(const Wanted& wanted, const Pair* authority) {
  Pair made{CertificatePtr(X509_new()), KeyPtr(EVP_EC_gen("P-256"))};
  if (made.certificate != nullptr && made.key != nullptr &&
      Fill(*made.certificate, wanted, *made.key, authority)) {
    return made;
  }
  return MakeStatus(StatusCode::kInternal, "cannot generate a certificate: " + LastError());
}

}  // namespace coppice::tls
