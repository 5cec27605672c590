#include "common/tls/library_check.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include <array>
#include <string_view>

#include "common/tls/certificate.h"

namespace coppice::tls {
namespace {

Status LacksAlgorithm(std::string_view name) {
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("OpenSSL cannot provide {} ({}); activate the provider that its "
                                "configuration asks for, or set OPENSSL_CONF to another file",
                                name, LastError()));
}

}  // namespace

Status CheckLibrary() {
  const std::array<unsigned char, 32> input{};
  std::array<unsigned char, EVP_MAX_MD_SIZE> output{};
  for (const char* digest : {"SHA256", "SHA1"}) {
    if (EVP_Q_digest(nullptr, digest, nullptr, input.data(), input.size(), output.data(),
                     nullptr) != 1) {
      return LacksAlgorithm(digest);
    }
  }
  const unsigned char* const mac =
      EVP_Q_mac(nullptr, "HMAC", nullptr, "SHA256", nullptr, input.data(), input.size(),
                input.data(), input.size(), output.data(), output.size(), nullptr);
  return mac == nullptr ? LacksAlgorithm("HMAC") : OkStatus();
}

}  // namespace coppice::tls
