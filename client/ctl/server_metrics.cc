#include "client/ctl/server_metrics.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#include <array>
#include <cstdlib>
#include <ctime>
#include <memory>

#include "client/ctl/tls_probe.h"

namespace coppice::ctl {
namespace {

constexpr std::size_t kMetricsBytesMax = 16U << 20;
constexpr unsigned kConnectPollMs = 20;

using BioChain = std::unique_ptr<BIO, decltype(&BIO_free_all)>;

Status MetricsError(std::string_view what) {
  const char* const reason = ERR_reason_error_string(ERR_get_error());
  ERR_clear_error();
  return MakeStatus(StatusCode::kUnavailable,
                    reason == nullptr ? std::string(what) : fmt::format("{}: {}", what, reason));
}

// HTTP/1.0 keeps the body unchunked, and ends it by closing the connection.
StatusOr<std::string> GetPage(BIO* connection, const std::string& address, std::string_view path,
                              std::time_t deadline) {
  const std::string request = fmt::format("GET {} HTTP/1.0\r\nHost: {}\r\n\r\n", path, address);
  if (BIO_puts(connection, request.c_str()) != static_cast<int>(request.size())) {
    return MetricsError("cannot send the request");
  }
  std::string response;
  std::array<char, 1U << 14> bytes{};
  while (response.size() < kMetricsBytesMax && std::time(nullptr) <= deadline) {
    const int got = BIO_read(connection, bytes.data(), static_cast<int>(bytes.size()));
    if (got > 0) {
      response.append(bytes.data(), static_cast<std::size_t>(got));
    } else if (!BIO_should_retry(connection)) {
      return response;
    } else if (BIO_wait(connection, deadline, kConnectPollMs) != 1) {
      break;
    }
  }
  return MetricsError("the response is late or too long");
}

}  // namespace

StatusOr<std::string> FetchPage(const std::string& endpoint, std::string_view path,
                                const Options& options) {
  if (endpoint.starts_with("unix://") || endpoint.starts_with("unixs://")) {
    return MetricsError("the endpoint must be a TCP address");
  }
  const std::size_t scheme = endpoint.find("://");
  const bool tls = scheme == std::string::npos ? options.tls.always : endpoint.starts_with("https");
  std::string address = scheme == std::string::npos ? endpoint : endpoint.substr(scheme + 3);
  address.erase(address.find_last_not_of('/') + 1);
  BioChain connection(BIO_new_connect(address.c_str()), BIO_free_all);
  if (!connection) return MetricsError("bad address");
  if (tls) {
    const char* const host = BIO_get_conn_hostname(connection.get());
    COPPICE_ASSIGN_OR_RETURN(TlsSession session,
                             NewTlsSession(host == nullptr ? "" : host, options.tls));
    BIO* const filter = BIO_new(BIO_f_ssl());
    if (filter == nullptr) return MetricsError("cannot set up TLS");
    BIO_set_ssl(filter, session.release(), BIO_CLOSE);
    connection.reset(BIO_push(filter, connection.release()));
  }
  // A timeout makes the connection non-blocking.
  const auto dial_s = static_cast<int>(std::min<Micros>(options.dial_timeout / kSecond + 2, 3600));
  if (BIO_do_connect_retry(connection.get(), dial_s, kConnectPollMs) != 1) {
    return MetricsError("cannot connect");
  }
  const std::time_t deadline = std::time(nullptr) + options.command_timeout / kSecond + 2;
  return GetPage(connection.get(), address, path, deadline);
}

double MetricValue(const std::string& metrics, std::string_view name) {
  const std::string start = fmt::format("\n{} ", name);
  const std::size_t at = metrics.find(start);
  return at == std::string::npos ? 0 : std::strtod(&metrics[at + start.size()], nullptr);
}

StatusOr<double> ResidentMemoryBytes(const std::string& endpoint, const Options& options) {
  COPPICE_ASSIGN_OR_RETURN(const std::string metrics, FetchMetrics(endpoint, options));
  const double bytes = MetricValue(metrics, "process_resident_memory_bytes");
  if (bytes > 0) return bytes;
  return MetricsError("the response has no such series");
}

}  // namespace coppice::ctl
