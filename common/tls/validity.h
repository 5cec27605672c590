#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/io/stream_filter.h"
#include "common/tls/certificate.h"

// Tells when the loaded certificates expire, and what their expiry breaks. Times are seconds since
// the Unix epoch. Thread: any.
namespace coppice::tls {

// Options::cert_file, client_cert_file and trusted_ca_file.
enum class FileUse : std::uint8_t { kCertificate, kClientCertificate, kAuthorities };

// Dependence says what follows when a certificate is not valid.
enum class Dependence : std::uint8_t {
  kSpare,      // The process's own certificates do not chain to it. Those of others may.
  kIssuer,     // They do, but the other end may know another path, as with a cross-signed CA.
  kEssential,  // Every handshake that verifies it fails.
};

struct Validity {
  std::string name;  // printable
  std::int64_t from = 0;
  std::int64_t until = 0;
  Dependence dependence = Dependence::kSpare;
};

// Renewed copies of a CA, which have its subject and key, count as one certificate.
struct DatedFile {
  FileUse use = FileUse::kCertificate;
  std::string path;
  std::vector<Validity> certificates;
};

// LoadedFile is a certificate file, with the process's own certificate first, or a CA file.
struct LoadedFile {
  FileUse use = FileUse::kCertificate;
  std::string path;
  std::vector<CertificatePtr> certificates;
};
// `files` are those of one Options.
std::vector<DatedFile> DateFiles(const std::vector<LoadedFile>& files);

// Finding describes one file.
struct Finding {
  enum class State : std::uint8_t {
    kValid,
    kDue,  // A certificate is near its end, or a spare one is past it.
    kInvalid,
  };
  FileUse use = FileUse::kCertificate;
  State state = State::kValid;
  bool fails_handshakes = false;  // all that depend on this file
  std::int64_t expiry = 0;        // the earliest in the file
  std::string text{};             // about the worst certificate; empty if kValid
};

// A certificate is due in the last fifth of its lifetime, but for at most 30 days. Pure.
Finding Judge(const DatedFile& file, std::int64_t now);

// Judges the files behind a result of MakeFilters, after reloading any that have changed. Returns
// nothing for a null filter, and omits generated certificates and the system's CAs.
std::vector<Finding> CheckValidity(const io::MakeStreamFilter& filters);
// Logs the findings that have changed since the last call. Each new connection does so too.
void LogValidity(const io::MakeStreamFilter& filters);

}  // namespace coppice::tls
