#pragma once

#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

// What OpenSSL allocates, and what certificates say. Thread: any.
namespace coppice::tls {

template <auto free>
struct Freed {
  template <typename T>
  void operator()(T* object) const {
    free(object);
  }
};
using CertificatePtr = std::unique_ptr<X509, Freed<X509_free>>;
using KeyPtr = std::unique_ptr<EVP_PKEY, Freed<EVP_PKEY_free>>;
using RevokedPtr = std::unique_ptr<X509_CRL, Freed<X509_CRL_free>>;
using ContextPtr = std::unique_ptr<SSL_CTX, Freed<SSL_CTX_free>>;

struct Pair {
  CertificatePtr certificate;
  KeyPtr key;
};

// OpenSSL's last error on this thread in a few words, and none is left.
std::string LastError();

// As in Go: the last CN of the subject, in UTF-8 and with any NUL bytes. Empty if there is none.
std::string CommonName(const X509& certificate);
bool IsIpAddress(const std::string& host);
// As Go has it: by its alternative names alone.
bool IsValidFor(const X509& certificate, const std::string& host);

// Returns the subject alternative names that match the DNS name `host` under Go's rules: a final
// dot is ignored, and "*" stands for the whole first label. Compare them using kLiteralNames,
// because OpenSSL's own wildcard rules differ: they refuse "*.etcd" and accept "n*.example.org".
std::vector<std::string> MatchingNames(const std::string& host);
constexpr unsigned kLiteralNames =
    X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_WILDCARDS;

bool IsRevoked(X509_CRL& revoked, X509& certificate);

struct Wanted {
  std::string name;  // the common one
  std::vector<std::string> hosts;
  int days = 365;             // that it is valid; below 0: it has expired so long ago
  bool intermediate = false;  // It may sign other certificates, as a self-signed one always may.
};
// A key and its certificate, signed by `authority`, or by itself.
StatusOr<Pair> MakePair(const Wanted& wanted, const Pair* authority = nullptr);

}  // namespace coppice::tls
