#include "common/backup/sha256.h"

#include <openssl/evp.h>

#include "common/base/check.h"

namespace coppice::backup {

Sha256::Sha256() : context_(EVP_MD_CTX_new()) {
  COPPICE_CHECK(context_ != nullptr && EVP_DigestInit_ex(context_, EVP_sha256(), nullptr) == 1,
                "OpenSSL provides SHA-256; check its configuration (OPENSSL_CONF)");
}

Sha256::~Sha256() {
  EVP_MD_CTX_free(context_);
}

void Sha256::Add(std::string_view bytes) {
  EVP_DigestUpdate(context_, bytes.data(), bytes.size());
}

std::string Sha256::Finish() {
  std::string hash(kBytes, '\0');
  EVP_DigestFinal_ex(context_, reinterpret_cast<unsigned char*>(hash.data()), nullptr);
  return hash;
}

}  // namespace coppice::backup
