#include "common/tls/filter.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <climits>
#include <cstring>
#include <utility>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/base/printable.h"

namespace coppice::tls {
namespace {

constexpr char kHandshakeRecord = 0x16;
constexpr std::size_t kRecordBytes = 16U << 10;
constexpr std::size_t kIdleBytes = 12U << 10;  // of OpenSSL's state for a connection
// To who speaks plain text, which HTTP clients of both versions show to their users.
constexpr std::string_view kNotTls =
    "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\n\r\n"
    "this address speaks TLS: use https://\n";

// What the peer said, without the release that brought that alert. Empty: `reason` is our own.
std::string AlertOf(std::string_view reason) {
  for (const std::string_view release :
       {"ssl/tls alert ", "sslv3 alert ", "tlsv1 alert ", "tlsv13 alert ", "tlsv1 "}) {
    if (reason.starts_with(release)) return std::string(reason.substr(release.size()));
  }
  return {};
}

}  // namespace

BIO_METHOD* Filter::Method() {
  static BIO_METHOD* const kMethod = [] {
    BIO_METHOD* const method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "stream");
    COPPICE_CHECK(method != nullptr, "memory for a connection");
    BIO_meth_set_read(method, ReadWire);
    BIO_meth_set_write(method, WriteWire);
    BIO_meth_set_ctrl(method, [](BIO*, int command, long, void*) -> long {
      return command == BIO_CTRL_FLUSH ? 1 : 0;
    });
    return method;
  }();
  return kMethod;
}

int Filter::ReadWire(BIO* bio, char* out, int size) {
  std::string_view& in = static_cast<Filter*>(BIO_get_data(bio))->in_;
  BIO_clear_retry_flags(bio);
  if (in.empty()) {
    BIO_set_retry_read(bio);
    return -1;
  }
  const std::size_t taken = std::min(in.size(), static_cast<std::size_t>(size));
  std::memcpy(out, in.data(), taken);
  in.remove_prefix(taken);
  return static_cast<int>(taken);
}

int Filter::WriteWire(BIO* bio, const char* bytes, int size) {
  BIO_clear_retry_flags(bio);
  static_cast<Filter*>(BIO_get_data(bio))->out_->append(bytes, static_cast<std::size_t>(size));
  return size;
}

Filter::Filter(std::shared_ptr<const Context> context, const std::string& host,
               std::shared_ptr<CrlSource> crls)
    : context_(std::move(context)), crls_(std::move(crls)), server_(host.empty()) {
  if (server_) return;  // a client that waits for its handshake costs no memory
  Create();
  SSL_set_connect_state(ssl_);
  Name(host);
}

void Filter::Create() {
  ssl_ = SSL_new(server_ ? &context_->server() : &context_->client());
  BIO* const bio = BIO_new(Method());
  COPPICE_CHECK(ssl_ != nullptr && bio != nullptr, "memory for a connection");
  BIO_set_data(bio, this);
  BIO_set_init(bio, 1);
  SSL_set_bio(ssl_, bio, bio);
}

Filter::~Filter() {
  SSL_free(ssl_);
}

// Whose certificate the server has to show.
void Filter::Name(const std::string& host) {
  if (IsIpAddress(host)) {
    X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl_), host.c_str());
  } else {
    // SNI has no final dot (RFC 6066, section 3).
    const std::string server_name = host.ends_with('.') ? host.substr(0, host.size() - 1) : host;
    SSL_set_tlsext_host_name(ssl_, server_name.c_str());
    SSL_set_hostflags(ssl_, kLiteralNames);
    for (const std::string& name : MatchingNames(host)) {
      X509_VERIFY_PARAM_add1_host(SSL_get0_param(ssl_), name.c_str(), 0);
    }
  }
}

Filter::State Filter::Receive(std::string_view wire, std::string& plain, std::string& answer) {
  if (ssl_ == nullptr) {
    if (wire.empty()) return state_;
    if (wire.front() != kHandshakeRecord) {
      answer += kNotTls;
      failure_ = "speaks plain text to an address with TLS";
      return state_ = State::kFailed;
    }
    Create();
    SSL_set_accept_state(ssl_);
  }
  in_ = wire;
  out_ = &answer;
  ERR_clear_error();
  if (state_ == State::kHandshake) Shake();
  FailIfRevoked();
  if (state_ == State::kOpen) Read(plain);
  in_ = {};
  out_ = nullptr;
  return state_;
}

void Filter::Shake() {
  if (!Went(SSL_do_handshake(ssl_))) return;
  state_ = State::kOpen;
  const X509* const peer = SSL_get0_peer_certificate(ssl_);
  const bool checked = (SSL_get_verify_mode(ssl_) & SSL_VERIFY_PEER) != 0;
  if (peer != nullptr && checked && context_->reports_peer_name()) {
    peer_name_ = CommonName(*peer);
  }
}

void Filter::Read(std::string& plain) {
  const std::size_t step = std::clamp<std::size_t>(in_.size(), 256, kRecordBytes);
  while (state_ == State::kOpen) {
    const std::size_t size = plain.size();
    plain.resize(size + step);
    const int read = SSL_read(ssl_, plain.data() + size, static_cast<int>(step));
    plain.resize(size + static_cast<std::size_t>(std::max(read, 0)));
    if (!Went(read)) return;
  }
}

bool Filter::Went(int result) {
  if (result > 0) return true;
  switch (SSL_get_error(ssl_, result)) {
    case SSL_ERROR_WANT_READ:
    case SSL_ERROR_WANT_WRITE:
      return false;
    case SSL_ERROR_ZERO_RETURN:
      state_ = State::kEnded;
      return false;
    default:
      Fail();
      return false;
  }
}

void Filter::Fail() {
  state_ = State::kFailed;
  const long verified = SSL_get_verify_result(ssl_);
  std::string reason = LastError();
  if (verified != X509_V_OK) {
    const char* const what = verified == X509_V_ERR_APPLICATION_VERIFICATION
                                 ? "its name is not among the allowed ones"
                                 : X509_verify_cert_error_string(verified);
    failure_ = fmt::format("shows a certificate that is refused: {}", what);
  } else if (const std::string alert = AlertOf(reason); !alert.empty()) {
    failure_ = "refuses our handshake: " + alert;
  } else if (!server_ && reason == "wrong version number") {
    failure_ = "does not speak TLS";
  } else {
    failure_ = "breaks off the TLS handshake: " + reason;
  }
}

bool Filter::IsRevoked() const {
  if (crls_ == nullptr || state_ != State::kOpen || revoked_) return revoked_;
  const std::uint64_t reloads = crls_->PollReloads();
  if (std::exchange(checked_reloads_, reloads) == reloads) return false;
  revoked_ = crls_->Loaded()->Revokes(*ssl_);
  if (revoked_) {
    COPPICE_LOG(kWarn, "tls: closing a connection of \"{}\": its certificate has been revoked",
                Printable(CommonName(*SSL_get0_peer_certificate(ssl_))));
  }
  return revoked_;
}

void Filter::FailIfRevoked() {
  if (!IsRevoked()) return;
  state_ = State::kFailed;
  failure_ = "shows a certificate that is refused: certificate revoked";
}

bool Filter::Send(std::string_view plain, std::string& wire) {
  FailIfRevoked();
  out_ = &wire;
  ERR_clear_error();
  while (!plain.empty() && state_ == State::kOpen) {
    const std::size_t part = std::min<std::size_t>(plain.size(), INT_MAX);
    const int sent = SSL_write(ssl_, plain.data(), static_cast<int>(part));
    if (!Went(sent)) break;
    plain.remove_prefix(static_cast<std::size_t>(sent));
  }
  out_ = nullptr;
  return plain.empty();
}

void Filter::End(std::string& wire) {
  out_ = &wire;
  SSL_shutdown(ssl_);
  ERR_clear_error();
  out_ = nullptr;
}

std::size_t Filter::held_bytes() const {
  if (ssl_ == nullptr) return 0;
  return kIdleBytes + (SSL_has_pending(ssl_) == 1 ? kRecordBytes : 0);
}

std::string_view Filter::protocol() const {
  if (ssl_ == nullptr) return {};
  const unsigned char* name = nullptr;
  unsigned int size = 0;
  SSL_get0_alpn_selected(ssl_, &name, &size);
  return {reinterpret_cast<const char*>(name), size};
}

}  // namespace coppice::tls
