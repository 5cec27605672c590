#include "client/ctl/tls_probe.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <sys/socket.h>
#include <sys/time.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <string_view>
#include <thread>

namespace coppice::ctl {
namespace {

constexpr std::size_t kParallelProbes = 16;
constexpr std::string_view kHttp2Preface{"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0", 33};
constexpr unsigned char kAlpnHttp2[] = {2, 'h', '2'};

using Bio = std::unique_ptr<BIO, decltype(&BIO_free_all)>;
using Certificate = std::unique_ptr<X509, decltype(&X509_free)>;

Bio PemReader(const std::string& pem) {
  return {BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free_all};
}

std::vector<Certificate> ReadCertificates(const std::string& pem) {
  std::vector<Certificate> certificates;
  const Bio reader = PemReader(pem);
  while (X509* const next = PEM_read_bio_X509(reader.get(), nullptr, nullptr, nullptr)) {
    certificates.emplace_back(next, X509_free);
  }
  return certificates;
}

Status UnusableTls(std::string_view why) {
  return MakeStatus(StatusCode::kInvalidArgument, std::string(why));
}

Status UseClientCertificate(SSL_CTX* context, const client::Tls& tls) {
  const std::vector<Certificate> chain = ReadCertificates(tls.certificate);
  if (chain.empty() || SSL_CTX_use_certificate(context, chain.front().get()) != 1) {
    return UnusableTls("the client certificate file has no usable PEM certificate");
  }
  for (std::size_t i = 1; i < chain.size(); ++i) SSL_CTX_add1_chain_cert(context, chain[i].get());
  const auto no_password = [](char*, int, int, void*) { return -1; };
  const std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key(
      PEM_read_bio_PrivateKey(PemReader(tls.key).get(), nullptr, no_password, nullptr),
      EVP_PKEY_free);
  if (!key) return UnusableTls("the client key file has no unencrypted PEM private key");
  if (SSL_CTX_use_PrivateKey(context, key.get()) != 1 || SSL_CTX_check_private_key(context) != 1) {
    return UnusableTls("the private key does not match the client certificate");
  }
  return OkStatus();
}

struct ProbeTarget {
  std::string host;  // or the path of a Unix socket
  std::string port;  // empty for a Unix socket
  bool tls = false;

  std::string ServerName() const { return port.empty() ? "localhost" : host; }
};

ProbeTarget ParseProbeTarget(std::string_view endpoint, const client::Tls& tls) {
  const std::size_t mark = endpoint.find("://");
  const std::string_view scheme = mark == std::string_view::npos ? "" : endpoint.substr(0, mark);
  const bool secure = scheme.empty() ? tls.always : scheme == "https" || scheme == "unixs";
  if (!scheme.empty()) endpoint.remove_prefix(mark + 3);
  if (scheme.starts_with("unix")) return {std::string(endpoint), "", secure};
  while (endpoint.ends_with('/')) endpoint.remove_suffix(1);
  const std::size_t colon = endpoint.ends_with(']') ? std::string_view::npos : endpoint.rfind(':');
  std::string_view host = endpoint.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  return {std::string(host),
          colon == std::string_view::npos ? "443" : std::string(endpoint.substr(colon + 1)),
          secure};
}

// Returns a blocking socket, or null.
Bio DialTarget(const ProbeTarget& target, Micros timeout) {
  BIO_ADDRINFO* found = nullptr;
  BIO_lookup_ex(target.host.c_str(), target.port.c_str(), BIO_LOOKUP_CLIENT,
                target.port.empty() ? AF_UNIX : AF_UNSPEC, SOCK_STREAM, 0, &found);
  const std::unique_ptr<BIO_ADDRINFO, decltype(&BIO_ADDRINFO_free)> owner(found, BIO_ADDRINFO_free);
  const timeval limit{timeout / kSecond, timeout % kSecond};
  for (const BIO_ADDRINFO* each = found; each != nullptr; each = BIO_ADDRINFO_next(each)) {
    const int fd = socket(BIO_ADDRINFO_family(each), SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) continue;
    Bio connection(BIO_new_socket(fd, BIO_CLOSE), BIO_free_all);
    if (!connection) {
      BIO_closesocket(fd);
      continue;
    }
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);  // also limits connect()
    if (BIO_connect(fd, BIO_ADDRINFO_address(each), 0) == 1) return connection;
  }
  return {nullptr, BIO_free_all};
}

// True if the server answers HTTP/2's preface with a SETTINGS frame.
bool SpeaksPlainHttp2(const ProbeTarget& target, Micros timeout) {
  const Bio connection = DialTarget(target, timeout);
  if (!connection) return false;
  BIO_write(connection.get(), kHttp2Preface.data(), static_cast<int>(kHttp2Preface.size()));
  char frame[4] = {};
  return BIO_read(connection.get(), frame, sizeof frame) == sizeof frame && frame[0] == 0 &&
         frame[3] == 4;
}

struct Handshake {
  bool connected = false;
  bool served = false;  // the server sent data after the handshake
  bool timed_out = false;
  bool certificate_requested = false;
  long verify_result = X509_V_OK;
  int reason = 0;  // OpenSSL's SSL_R_*
  std::string reason_text;
  bool server_uses_tls = false;
};

// With TLS 1.3 a server rejects a client certificate after the client's handshake, so this goes on
// until the first byte of HTTP/2.
Handshake TryHandshake(SSL* session, const ProbeTarget& target, Micros timeout) {
  Handshake result;
  Bio connection = DialTarget(target, timeout);
  if (!connection) return result;
  result.connected = true;
  BIO* const owned = connection.release();
  SSL_set_bio(session, owned, owned);
  SSL_set_alpn_protos(session, kAlpnHttp2, sizeof kAlpnHttp2);
  const auto on_request = [](SSL*, void* requested) {
    *static_cast<bool*>(requested) = true;
    return 1;
  };
  SSL_set_cert_cb(session, on_request, &result.certificate_requested);
  ERR_clear_error();
  if (SSL_connect(session) == 1) {
    SSL_write(session, kHttp2Preface.data(), static_cast<int>(kHttp2Preface.size()));
    ERR_clear_error();  // an alert may be waiting even if the write failed
    char byte = 0;
    result.served = SSL_read(session, &byte, 1) == 1;
  }
  SSL_set_cert_cb(session, nullptr, nullptr);
  result.timed_out = !result.served && BIO_should_retry(owned) != 0;
  if (SSL_get_verify_mode(session) != SSL_VERIFY_NONE) {
    result.verify_result = SSL_get_verify_result(session);
  }
  const auto error = ERR_peek_error();
  const char* const text = ERR_reason_error_string(error);
  result.reason = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0;
  result.reason_text = text == nullptr || result.reason == 0 ? "connection closed" : text;
  result.server_uses_tls =
      SSL_get0_peer_certificate(session) != nullptr || result.reason >= SSL_AD_REASON_OFFSET;
  return result;
}

std::string ServerCertificateFault(long verify_result, const ProbeTarget& target) {
  switch (verify_result) {
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
      return "the server's certificate is signed by an unknown authority; give its CA with "
             "--cacert";
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
      return fmt::format(
          "the server's certificate is not valid for the host name {}; use a name that it lists",
          target.ServerName());
    case X509_V_ERR_CERT_HAS_EXPIRED:
      return "the server's certificate has expired";
    case X509_V_ERR_CERT_NOT_YET_VALID:
      return "the server's certificate is not yet valid; check the clocks";
    default:
      return fmt::format("the server's certificate is invalid: {}",
                         X509_verify_cert_error_string(verify_result));
  }
}

// For a server that has accepted OpenSSL's defaults. gRPC offers only the curve P-256, and in TLS
// 1.2 that list also restricts the certificates' keys (RFC 8422, section 5.3).
std::string CurveFault(const ProbeTarget& target, const client::Tls& tls, int version,
                       Micros timeout) {
  const auto session = NewTlsSession(target.ServerName(), tls);
  if (!session.ok() || SSL_set1_groups_list(session->get(), "P-256") != 1) return "";
  const Handshake result = TryHandshake(session->get(), target, timeout);
  if (result.served || result.timed_out || result.reason == 0) return "";
  if (version != TLS1_2_VERSION) {
    return "the server refuses a key exchange on P-256, the only curve that this client offers; "
           "allow that curve at the server";
  }
  return "the server has only TLS 1.2, where this client supports no curve but P-256, and a "
         "certificate or the key exchange needs another, such as P-384; allow TLS 1.3 at the "
         "server, or use P-256 or RSA certificates";
}

std::string FindTlsFault(const std::string& endpoint, const client::Tls& tls, Micros timeout) {
  const ProbeTarget target = ParseProbeTarget(endpoint, tls);
  const auto session =
      NewTlsSession(target.ServerName(), target.tls ? tls : client::Tls{.check_servers = false});
  if (!session.ok()) return std::string(MessageOf(session.status()));
  const Handshake result = TryHandshake(session->get(), target, timeout);
  if (!result.connected) return "";
  if (!target.tls) {
    // One port may serve both.
    if (!result.server_uses_tls || SpeaksPlainHttp2(target, timeout)) return "";
    return "the server expects TLS, and the client used plain text; use https:// and --cacert";
  }
  if (result.verify_result != X509_V_OK) {
    return ServerCertificateFault(result.verify_result, target);
  }
  if (result.served) return CurveFault(target, tls, SSL_version(session->get()), timeout);
  if (!result.server_uses_tls) {
    if (result.reason != SSL_R_WRONG_VERSION_NUMBER && !SpeaksPlainHttp2(target, timeout))
      return "";
    return "the server does not use TLS on this port; use http://";
  }
  if (result.timed_out) return "";
  if (!result.certificate_requested) return "the TLS handshake failed: " + result.reason_text;
  if (tls.certificate.empty()) {
    return "the server requires a client certificate; give one with --cert and --key";
  }
  return "the server rejected the client certificate: " + result.reason_text;
}

}  // namespace

StatusOr<TlsSession> NewTlsSession(const std::string& host, const client::Tls& tls) {
  const std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)> context(SSL_CTX_new(TLS_client_method()),
                                                                  SSL_CTX_free);
  if (!context) return UnusableTls("cannot set up TLS");
  if (tls.check_servers) {
    const std::vector<Certificate> cas = ReadCertificates(tls.authorities);
    if (tls.authorities.empty()) {
      SSL_CTX_set_default_verify_paths(context.get());
    } else if (cas.empty()) {
      return UnusableTls("the CA file has no PEM certificate");
    }
    for (const Certificate& ca : cas) {
      X509_STORE_add_cert(SSL_CTX_get_cert_store(context.get()), ca.get());
    }
    SSL_CTX_set_verify(context.get(), SSL_VERIFY_PEER, nullptr);
  }
  if (!tls.certificate.empty()) COPPICE_RETURN_IF_ERROR(UseClientCertificate(context.get(), tls));
  ERR_clear_error();  // reading PEM to its end leaves one
  TlsSession session(SSL_new(context.get()), SSL_free);
  if (!session || SSL_set1_host(session.get(), host.c_str()) != 1) {
    return UnusableTls("cannot set up TLS for this host name");
  }
  SSL_set_tlsext_host_name(session.get(), host.c_str());
  SSL_set_connect_state(session.get());
  return session;
}

std::vector<std::string> FindTlsFaults(const std::vector<std::string>& endpoints,
                                       const client::Tls& tls, Micros timeout) {
  std::vector<std::string> faults(endpoints.size());
  std::vector<std::jthread> probes;
  for (std::size_t i = 0; i < endpoints.size(); ++i) {
    if (probes.size() == kParallelProbes) probes.clear();
    probes.emplace_back([&, i] {
      // OpenSSL may write to a socket that the server has closed.
      sigset_t pipe;
      sigemptyset(&pipe);
      sigaddset(&pipe, SIGPIPE);
      pthread_sigmask(SIG_BLOCK, &pipe, nullptr);
      faults[i] = FindTlsFault(endpoints[i], tls, std::max(timeout, kMillisecond));
    });
  }
  probes.clear();
  return faults;
}

}  // namespace coppice::ctl
