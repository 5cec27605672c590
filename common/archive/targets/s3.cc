#include "common/archive/targets/s3.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <array>
#include <chrono>
#include <thread>
#include <utility>

#include "absl/strings/escaping.h"
#include "common/backup/sha256.h"
#include "common/base/backoff.h"
#include "common/base/check.h"
#include "common/base/printable.h"

namespace coppice::archive {
namespace {

using CurlLong = long;  // NOLINT(google-runtime-int): the type of libcurl's options

constexpr CurlLong kConnectSeconds = 10;
// A transfer fails if it is slower than this for so long. An upload gets a second more for each
// kUploadBytesPerSecond, because buffers on the way hide the progress of its end.
constexpr std::size_t kUploadBytesPerSecond = 64U << 10;
constexpr CurlLong kStalledBytesPerSecond = 100;
constexpr CurlLong kStalledSeconds = 20;
constexpr std::size_t kErrorTextBytesMax = 300;
constexpr int kEmptyPagesMax = 10'000;

Status S3Error(CurlLong http_status, std::string_view body) {
  const std::string code = XmlElement(body, "Code");
  std::string text = fmt::format("{} {}", code, XmlElement(body, "Message"));
  text =
      fmt::format("HTTP status {} {}", http_status, Printable(text.substr(0, kErrorTextBytesMax)));
  while (text.ends_with(' ')) text.pop_back();
  if (http_status == 404 && code != "NoSuchBucket") return MakeStatus(StatusCode::kNotFound, text);
  if (http_status >= 500 || http_status == 429 || http_status == 408 || code == "RequestTimeout") {
    return MakeStatus(StatusCode::kUnavailable, text);
  }
  if (http_status / 100 == 3) text += "; check --archive-region and --archive-endpoint";
  return MakeStatus(StatusCode::kFailedPrecondition, text);
}

}  // namespace

// Connection is a libcurl handle, which keeps its socket open between requests. Thread: one at a
// time.
class S3Target::Connection {
 public:
  explicit Connection(const S3Target& target) : target_(target) {
    COPPICE_CHECK(curl_ != nullptr, "libcurl cannot start");
  }

  StatusOr<std::string> Send(std::string_view method, const std::string& url,
                             std::string_view body) {
    COPPICE_ASSIGN_OR_RETURN(const S3Credentials keys, target_.location_.CurrentCredentials());
    const Headers headers = HeadersFor(body, keys);
    Configure(url, keys);
    Set(CURLOPT_LOW_SPEED_TIME,
        kStalledSeconds + static_cast<CurlLong>(body.size() / kUploadBytesPerSecond));
    Set(CURLOPT_HTTPHEADER, headers.get());
    Set(CURLOPT_CUSTOMREQUEST, std::string(method).c_str());
    if (!body.empty()) {
      Set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(body.size()));
      Set(CURLOPT_POSTFIELDS, body.data());
    }
    const CURLcode result = curl_easy_perform(curl_.get());
    std::string response = std::exchange(response_, {});
    if (result == CURLE_WRITE_ERROR) return MakeStatus(StatusCode::kDataLoss, "it is too large");
    if (result != CURLE_OK) {
      const bool lasting =
          result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE;
      return MakeStatus(lasting ? StatusCode::kFailedPrecondition : StatusCode::kUnavailable,
                        Printable(error_[0] != 0 ? error_.data() : curl_easy_strerror(result)));
    }
    CurlLong http_status = 0;
    curl_easy_getinfo(curl_.get(), CURLINFO_RESPONSE_CODE, &http_status);
    if (http_status / 100 != 2) return S3Error(http_status, response);
    return response;
  }

 private:
  using Headers = std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)>;

  // libcurl 7.88 signs the body's hash if it is given, but does not add the header that S3 needs.
  static Headers HeadersFor(std::string_view body, const S3Credentials& keys) {
    backup::Sha256 hash;
    hash.Add(body);
    std::vector<std::string> lines = {"x-amz-content-sha256: " +
                                      absl::BytesToHexString(hash.Finish())};
    if (!body.empty()) lines.emplace_back("Content-Type: application/octet-stream");
    if (!keys.session_token.empty()) lines.push_back("x-amz-security-token: " + keys.session_token);
    curl_slist* list = nullptr;
    for (const std::string& line : lines) list = curl_slist_append(list, line.c_str());
    return {list, curl_slist_free_all};
  }

  void Configure(const std::string& url, const S3Credentials& keys) {
    const Location& location = target_.location_;
    curl_easy_reset(curl_.get());
    error_[0] = 0;
    Set(CURLOPT_URL, url.c_str());
    Set(CURLOPT_AWS_SIGV4, fmt::format("aws:amz:{}:s3", location.region).c_str());
    Set(CURLOPT_USERNAME, keys.key_id.c_str());
    Set(CURLOPT_PASSWORD, keys.secret.c_str());
    if (!location.cacert.empty()) Set(CURLOPT_CAINFO, location.cacert.c_str());
    Set(CURLOPT_HTTP_VERSION, CurlLong{CURL_HTTP_VERSION_1_1});
    Set(CURLOPT_NOSIGNAL, CurlLong{1});
    Set(CURLOPT_CONNECTTIMEOUT, kConnectSeconds);
    Set(CURLOPT_LOW_SPEED_LIMIT, kStalledBytesPerSecond);
    Set(CURLOPT_SOCKOPTFUNCTION, &Connection::OnSocket);
    Set(CURLOPT_ERRORBUFFER, error_.data());
    Set(CURLOPT_WRITEFUNCTION, &Connection::OnData);
    Set(CURLOPT_WRITEDATA, this);
    Set(CURLOPT_NOPROGRESS, CurlLong{0});
    Set(CURLOPT_XFERINFOFUNCTION, &Connection::OnProgress);
    Set(CURLOPT_XFERINFODATA, this);
  }

  template <typename Value>
  void Set(CURLoption option, Value value) {
    curl_easy_setopt(curl_.get(), option, value);
  }

  // libcurl counts what the kernel has accepted as sent, so that must stay close to the truth.
  static int OnSocket(void* /*unused*/, curl_socket_t socket, curlsocktype /*purpose*/) {
    const int unsent_bytes_max = 256 << 10;
    setsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_bytes_max, sizeof(unsent_bytes_max));
    return CURL_SOCKOPT_OK;
  }

  static std::size_t OnData(char* data, std::size_t /*one*/, std::size_t size, void* self) {
    std::string& response = static_cast<Connection*>(self)->response_;
    if (response.size() + size > kObjectBytesMax) return 0;
    response.append(data, size);
    return size;
  }

  // libcurl calls this at least once a second, and gives up if it does not return 0.
  static int OnProgress(void* self, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
    return static_cast<Connection*>(self)->target_.canceled_ ? 1 : 0;
  }

  const S3Target& target_;
  std::array<char, CURL_ERROR_SIZE> error_{};
  std::string response_;
  const std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> curl_{curl_easy_init(),
                                                                  curl_easy_cleanup};
};

S3Target::S3Target(Location location, int attempts)
    : location_(std::move(location)), attempts_(attempts) {
  static const CURLcode kStarted = curl_global_init(CURL_GLOBAL_DEFAULT);
  COPPICE_CHECK(kStarted == CURLE_OK, "libcurl cannot start");
}

S3Target::~S3Target() = default;

std::string S3Target::UrlOf(const Name& name) const {
  return location_.bucket_url + "/" +
         UriEncode(location_.prefix + name.ToString(), /*keep_slashes=*/true);
}

StatusOr<std::string> S3Target::Request(std::string_view method, const std::string& url,
                                        std::string_view body) {
  std::unique_ptr<Connection> connection;
  if (const std::lock_guard lock(mutex_); !idle_.empty()) {
    connection = std::move(idle_.back());
    idle_.pop_back();
  }
  if (connection == nullptr) connection = std::make_unique<Connection>(*this);
  StatusOr<std::string> response = connection->Send(method, url, body);
  Backoff backoff(100 * kMillisecond, 10 * kSecond);
  for (int tried = 1; tried < attempts_ && absl::IsUnavailable(response.status()); ++tried) {
    std::this_thread::sleep_for(std::chrono::microseconds(backoff.Next()));
    response = connection->Send(method, url, body);
  }
  const std::lock_guard lock(mutex_);
  idle_.push_back(std::move(connection));
  if (response.ok() || IsDamage(response.status())) return response;
  return Annotate(response.status(), fmt::format("{} {}", method, url.substr(0, url.find('?'))));
}

Status S3Target::Put(const Name& name, std::string_view bytes) {
  return Request("PUT", UrlOf(name), bytes).status();
}

StatusOr<std::string> S3Target::Get(const Name& name) {
  return Request("GET", UrlOf(name));
}

Status S3Target::Delete(const Name& name) {
  const Status deleted = Request("DELETE", UrlOf(name)).status();
  return deleted.code() == StatusCode::kNotFound ? OkStatus() : deleted;
}

Status S3Target::List(const std::string& folder, const std::string& after, const Visit& visit) {
  const std::string prefix = location_.prefix + folder;
  std::string last = location_.prefix + after;
  const std::string query = "list-type=2&prefix=" + UriEncode(prefix, /*keep_slashes=*/false);
  const std::string start = after.empty() ? "" : "&start-after=" + UriEncode(last, false);
  // The parameters are in alphabetical order, because libcurl 7.88 signs them as they are.
  std::string url = fmt::format("{}/?{}{}", location_.bucket_url, query, start);
  for (int empty_pages = 0; empty_pages < kEmptyPagesMax; ++empty_pages) {
    COPPICE_ASSIGN_OR_RETURN(const std::string xml, Request("GET", url));
    COPPICE_ASSIGN_OR_RETURN(const S3Page page, ParseListing(xml));
    for (const std::string& key : page.keys) {
      if (!key.starts_with(prefix)) continue;
      const std::optional<Name> name = Name::Parse(key.substr(location_.prefix.size()));
      if (!name) continue;
      if (key <= last) {
        return MakeStatus(StatusCode::kFailedPrecondition,
                          "the bucket does not list keys in order");
      }
      last = key;
      empty_pages = 0;
      if (!visit(*name)) return OkStatus();
    }
    if (page.next.empty()) return OkStatus();
    url = fmt::format("{}/?continuation-token={}&{}", location_.bucket_url,
                      UriEncode(page.next, false), query);
  }
  return MakeStatus(StatusCode::kFailedPrecondition, "the bucket's listing does not end");
}

}  // namespace coppice::archive
