#include "common/tls/certificate.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>

namespace coppice::tls {

std::string LastError() {
  const unsigned long code = ERR_peek_last_error();
  ERR_clear_error();
  const char* const reason = ERR_reason_error_string(code);
  return reason == nullptr ? "unknown" : reason;
}

std::string CommonName(const X509& certificate) {
  X509_NAME* const subject = X509_get_subject_name(&certificate);
  int last = -1;
  for (int next = 0; (next = X509_NAME_get_index_by_NID(subject, NID_commonName, last)) >= 0;) {
    last = next;
  }
  if (last < 0) return {};
  unsigned char* text = nullptr;
  const int size =
      ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
  std::string name;
  if (size > 0) name.assign(reinterpret_cast<const char*>(text), static_cast<std::size_t>(size));
  OPENSSL_free(text);
  return name;
}

bool IsIpAddress(const std::string& host) {
  std::array<unsigned char, 16> address{};
  return inet_pton(AF_INET, host.c_str(), address.data()) == 1 ||
         inet_pton(AF_INET6, host.c_str(), address.data()) == 1;
}

bool IsValidFor(const X509& certificate, const std::string& host) {
  auto* const asked = const_cast<X509*>(&certificate);  // OpenSSL caches what it parses
  if (IsIpAddress(host)) return X509_check_ip_asc(asked, host.c_str(), 0) == 1;
  const std::vector<std::string> names = MatchingNames(host);
  return std::any_of(names.begin(), names.end(), [asked](const std::string& name) {
    return X509_check_host(asked, name.data(), name.size(), kLiteralNames, nullptr) == 1;
  });
}

std::vector<std::string> MatchingNames(const std::string& host) {
  std::vector<std::string> names = {host};
  if (host.size() > 1 && host.ends_with('.')) names.push_back(host.substr(0, host.size() - 1));
  const std::size_t dot = names.back().find('.');
  if (dot != 0 && dot != std::string::npos) {
    names.push_back(std::string("*").append(names.back(), dot));
  }
  return names;
}

bool IsRevoked(X509_CRL& revoked, X509& certificate) {
  if (X509_NAME_cmp(X509_CRL_get_issuer(&revoked), X509_get_issuer_name(&certificate)) != 0) {
    return false;
  }
  X509_REVOKED* entry = nullptr;
  return X509_CRL_get0_by_serial(&revoked, &entry, X509_get_serialNumber(&certificate)) == 1;
}

}  // namespace coppice::tls
