#include "common/tls/context.h"

#include <fmt/format.h>
#include <openssl/err.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "common/base/check.h"
#include "common/tls/cipher_suites.h"
#include "common/tls/pem_files.h"

namespace coppice::tls {
namespace {

constexpr unsigned char kSessionId[] = "coppice";

Status Bad(const std::string& what) {
  return MakeStatus(StatusCode::kInvalidArgument, what);
}

// 0: none is named; -1: there is no such one.
int VersionOf(const std::string& name) {
  if (name.empty()) return 0;
  if (name == "TLS1.2") return TLS1_2_VERSION;
  return name == "TLS1.3" ? TLS1_3_VERSION : -1;
}

const unsigned char* Bytes(const std::string& text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

// The first of ours that the client has too. None: it goes on without, as old clients do.
int ChooseProtocol(SSL* /*connection*/, const unsigned char** out, unsigned char* out_size,
                   const unsigned char* offered, unsigned int offered_size, void* protocols) {
  const std::string& ours = *static_cast<const std::string*>(protocols);  // `chosen` points into it
  unsigned char* chosen = nullptr;
  if (SSL_select_next_proto(&chosen, out_size, Bytes(ours), static_cast<unsigned>(ours.size()),
                            offered, offered_size) != OPENSSL_NPN_NEGOTIATED) {
    return SSL_TLSEXT_ERR_NOACK;
  }
  *out = chosen;
  return SSL_TLSEXT_ERR_OK;
}

// Clients with several certificates choose one by these names. A list that would exceed Java's
// 32 KiB limit on handshake messages is left out, which tells the client that any CA may do.
void SendCaNames(SSL_CTX& context, const std::vector<CertificatePtr>& authorities) {
  constexpr int kCaNameBytesMax = 30'000;
  int bytes = 0;
  for (const CertificatePtr& each : authorities) {
    bytes += 2 + i2d_X509_NAME(X509_get_subject_name(each.get()), nullptr);
  }
  if (bytes > kCaNameBytesMax) return;
  for (const CertificatePtr& each : authorities) SSL_CTX_add_client_CA(&context, each.get());
}

// As ALPN has them: each after its length.
std::string Wire(const std::vector<std::string>& protocols) {
  std::string wire;
  for (const std::string& protocol : protocols) {
    wire += static_cast<char>(protocol.size());
    wire += protocol;
  }
  return wire;
}

}  // namespace

Context::Context(const Options& options) : options_(options), protocols_(Wire(options.protocols)) {}

StatusOr<std::shared_ptr<const Context>> Context::Read(const Options& options) {
  const std::shared_ptr<Context> context(new Context(options));
  ERR_clear_error();
  COPPICE_RETURN_IF_ERROR(context->Make());
  return std::shared_ptr<const Context>(context);
}

Status Context::Make() {
  if (options_.cert_file.empty() != options_.key_file.empty() ||
      options_.client_cert_file.empty() != options_.client_key_file.empty()) {
    return Bad("a certificate needs its private key: give both files or none");
  }
  if (!options_.crl_file.empty()) {
    COPPICE_ASSIGN_OR_RETURN(revoked_, ReadCrls(options_.crl_file));
  }
  Pair self_signed;
  const bool makes_one = !options_.self_signed_for.empty();
  if (makes_one) {
    const Wanted wanted{"coppice", options_.self_signed_for, options_.self_signed_days};
    COPPICE_ASSIGN_OR_RETURN(self_signed, MakePair(wanted));
  }
  const Pair* const made = makes_one ? &self_signed : nullptr;
  if (makes_one || !options_.cert_file.empty()) {
    COPPICE_ASSIGN_OR_RETURN(server_, MakeSide(true, made));
  }
  COPPICE_ASSIGN_OR_RETURN(client_, MakeSide(false, made));
  dates_ = DateFiles(std::exchange(loaded_, {}));
  ERR_clear_error();
  return OkStatus();
}

StatusOr<ContextPtr> Context::MakeSide(bool server, const Pair* self_signed) {
  ContextPtr made(SSL_CTX_new(server ? TLS_server_method() : TLS_client_method()));
  if (made == nullptr) {
    return Bad(
        fmt::format("OpenSSL cannot set up TLS ({}); correct its configuration, or set "
                    "OPENSSL_CONF to another file",
                    LastError()));
  }
  SSL_CTX& context = *made;
  SSL_CTX_set_app_data(&context, this);
  // A client may not have keys made again and again; memory of idle connections is given back.
  SSL_CTX_set_options(
      &context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE);
  SSL_CTX_set_mode(&context, SSL_MODE_RELEASE_BUFFERS);
  // We show what the certificate's file has, as etcd does. OpenSSL would add the authorities that
  // we trust, and verify that chain, in every handshake.
  SSL_CTX_set_mode(&context, SSL_MODE_NO_AUTO_CHAIN);
  COPPICE_RETURN_IF_ERROR(Choose(context));
  if (self_signed != nullptr) {
    if (SSL_CTX_use_certificate(&context, self_signed->certificate.get()) != 1 ||
        SSL_CTX_use_PrivateKey(&context, self_signed->key.get()) != 1) {
      return Bad("cannot use a self-signed certificate; give a certificate file: " + LastError());
    }
  } else {
    COPPICE_RETURN_IF_ERROR(Show(context, server));
    COPPICE_RETURN_IF_ERROR(Trust(context, server));
  }
  if (server) {
    SSL_CTX_set_session_id_context(&context, kSessionId, sizeof kSessionId);
    SSL_CTX_set_session_cache_mode(&context, SSL_SESS_CACHE_OFF);
    // Those of TLS 1.3 took a third of a handshake's time, and gRPC's clients do not use them.
    SSL_CTX_set_num_tickets(&context, 0);
    // A resumed session lacks the chain that Revokes needs.
    if (!revoked_.empty()) SSL_CTX_set_options(&context, SSL_OP_NO_TICKET);
    if (!protocols_.empty()) {
      SSL_CTX_set_alpn_select_cb(&context, ChooseProtocol, const_cast<std::string*>(&protocols_));
    }
  } else if (!protocols_.empty()) {
    SSL_CTX_set_alpn_protos(&context, Bytes(protocols_), static_cast<unsigned>(protocols_.size()));
  }
  return made;
}

// Versions and ciphers.
Status Context::Choose(SSL_CTX& context) const {
  const int min = VersionOf(options_.min_version);
  const int max = VersionOf(options_.max_version);
  if (min < 0 || max < 0 || (max > 0 && max < min)) {
    return Bad(
        "--tls-min-version and --tls-max-version must be TLS1.2 or TLS1.3, and the minimum must "
        "not exceed the maximum");
  }
  COPPICE_ASSIGN_OR_RETURN(const CipherLists suites, TranslateCipherSuites(options_.cipher_suites));
  const bool tls12 = !suites.tls12.empty();
  if (!tls12 && max == TLS1_2_VERSION) {
    return Bad("--tls-max-version is TLS1.2, but --cipher-suites lists only TLS 1.3 suites");
  }
  SSL_CTX_set_min_proto_version(&context, std::max(min, tls12 ? TLS1_2_VERSION : TLS1_3_VERSION));
  SSL_CTX_set_max_proto_version(&context, max);
  const bool good =
      (!tls12 || SSL_CTX_set_cipher_list(&context, suites.tls12.c_str()) == 1) &&
      (suites.tls13.empty() || SSL_CTX_set_ciphersuites(&context, suites.tls13.c_str()) == 1);
  return good ? OkStatus() : Bad("--cipher-suites: rejected by OpenSSL: " + LastError());
}

// Our certificate.
Status Context::Show(SSL_CTX& context, bool server) {
  const bool other = !server && !options_.client_cert_file.empty();
  const std::string& certificate = other ? options_.client_cert_file : options_.cert_file;
  const std::string& key = other ? options_.client_key_file : options_.key_file;
  if (certificate.empty()) return OkStatus();
  COPPICE_ASSIGN_OR_RETURN(auto chain, ReadCertificates(certificate));
  COPPICE_ASSIGN_OR_RETURN(const KeyPtr private_key, ReadPrivateKey(key));
  // SSL_CTX_use_PrivateKey only compares a key with a certificate of the same algorithm.
  if (X509_check_private_key(chain.front().get(), private_key.get()) != 1) {
    return Bad(fmt::format("the private key in {} does not match the first certificate in {} ({})",
                           key, certificate, LastError()));
  }
  bool good = SSL_CTX_use_certificate(&context, chain.front().get()) == 1 &&
              SSL_CTX_use_PrivateKey(&context, private_key.get()) == 1;
  for (std::size_t i = 1; good && i < chain.size(); ++i) {
    good = SSL_CTX_add1_chain_cert(&context, chain[i].get()) == 1;
  }
  if (!good) return Bad(certificate + ": cannot use the certificate: " + LastError());
  Keep(
      {other ? FileUse::kClientCertificate : FileUse::kCertificate, certificate, std::move(chain)});
  return OkStatus();
}

// Whom we let in, or connect to.
Status Context::Trust(SSL_CTX& context, bool server) {
  const std::string& authority = options_.trusted_ca_file;
  if (authority.empty()) {
    SSL_CTX_set_default_verify_paths(&context);
  } else {
    COPPICE_ASSIGN_OR_RETURN(auto trusted, ReadCertificates(authority));
    for (const CertificatePtr& each : trusted) {
      if (X509_STORE_add_cert(SSL_CTX_get_cert_store(&context), each.get()) != 1) {
        return Bad(authority + ": cannot use the CA certificate: " + LastError());
      }
    }
    if (server) SendCaNames(context, trusted);
    Keep({FileUse::kAuthorities, authority, std::move(trusted)});
  }
  // As in Go, every trusted certificate is a trust anchor, whether or not it is self-signed.
  X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(&context), X509_V_FLAG_PARTIAL_CHAIN);
  ERR_clear_error();
  if (!(server ? options_.clients_need_certificate : options_.check_servers)) return OkStatus();
  SSL_CTX_set_verify(&context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, Check);
  return OkStatus();
}

// Both sides may read the same file.
void Context::Keep(LoadedFile file) {
  if (std::ranges::count(loaded_, file.use, &LoadedFile::use) > 0) return;
  loaded_.push_back(std::move(file));
}

// Called for each certificate of a chain, the peer's own last.
int Context::Check(int good, X509_STORE_CTX* store) {
  if (good == 0) return 0;
  const auto* const connection =
      static_cast<SSL*>(X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
  const auto* const context =
      static_cast<const Context*>(SSL_CTX_get_app_data(SSL_get_SSL_CTX(connection)));
  const bool client = SSL_is_server(connection) == 1 && X509_STORE_CTX_get_error_depth(store) == 0;
  int refused = context->Refuse(*X509_STORE_CTX_get_current_cert(store), client);
  if (refused == X509_V_OK && context->IsRevokedAboveAnchor(*store)) {
    refused = X509_V_ERR_CERT_REVOKED;
  }
  if (refused == X509_V_OK) return 1;
  X509_STORE_CTX_set_error(store, refused);
  return 0;
}

// Verification stops at the first trusted certificate. If the CA file also holds that one's
// issuers, revoking any of them must still lock out everything below it.
bool Context::IsRevokedAboveAnchor(X509_STORE_CTX& store) const {
  const int top = sk_X509_num(X509_STORE_CTX_get0_chain(&store)) - 1;
  return !revoked_.empty() && X509_STORE_CTX_get_error_depth(&store) == top &&
         HasRevokedIssuer(store, *X509_STORE_CTX_get_current_cert(&store));
}

bool Context::HasRevokedIssuer(X509_STORE_CTX& store, X509& anchor) const {
  constexpr int kIssuersMax = 10;  // Cross-signed CAs can form a cycle.
  X509* current = &anchor;
  CertificatePtr held;
  for (int i = 0; i < kIssuersMax && X509_self_signed(current, 0) != 1; ++i) {
    X509* issuer = nullptr;
    if (X509_STORE_CTX_get1_issuer(&issuer, &store, current) != 1) return false;
    held.reset(issuer);
    current = issuer;
    if (IsListed(*issuer)) return true;
  }
  return false;
}

bool Context::Revokes(const SSL& connection) const {
  STACK_OF(X509)* const chain = SSL_get0_verified_chain(&connection);
  const int length = sk_X509_num(chain);
  if (length <= 0 || (SSL_get_verify_mode(&connection) & SSL_VERIFY_PEER) == 0) return false;
  for (int i = 0; i < length; ++i) {
    if (IsListed(*sk_X509_value(chain, i))) return true;
  }
  const std::unique_ptr<X509_STORE_CTX, Freed<X509_STORE_CTX_free>> store(X509_STORE_CTX_new());
  const bool ready =
      store != nullptr && X509_STORE_CTX_init(store.get(), SSL_CTX_get_cert_store(client_.get()),
                                              nullptr, nullptr) == 1;
  COPPICE_CHECK(ready, "memory for a connection");
  const bool revoked = HasRevokedIssuer(*store, *sk_X509_value(chain, length - 1));
  ERR_clear_error();
  return revoked;
}

bool Context::IsListed(X509& certificate) const {
  return std::ranges::any_of(revoked_,
                             [&](const RevokedPtr& list) { return IsRevoked(*list, certificate); });
}

int Context::Refuse(X509& certificate, bool client) const {
  if (IsListed(certificate)) return X509_V_ERR_CERT_REVOKED;
  const auto& names = options_.allowed_names;
  const auto& hosts = options_.allowed_hosts;
  if (!client || (names.empty() && hosts.empty())) return X509_V_OK;
  const bool allowed =
      std::find(names.begin(), names.end(), CommonName(certificate)) != names.end() ||
      std::any_of(hosts.begin(), hosts.end(),
                  [&](const std::string& host) { return IsValidFor(certificate, host); });
  return allowed ? X509_V_OK : X509_V_ERR_APPLICATION_VERIFICATION;
}

}  // namespace coppice::tls
