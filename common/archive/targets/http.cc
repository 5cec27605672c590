#include "common/archive/targets/http.h"

#include <curl/curl.h>
#include <dlfcn.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <array>
#include <utility>

#include "common/archive/object.h"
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
constexpr std::size_t kDocumentBytesMax = 16U << 20;

// Curl holds the functions of libcurl. Linking it would add some twenty shared libraries to every
// start of the program.
struct Curl {
  decltype(&curl_global_init) global_init = nullptr;
  decltype(&curl_easy_init) easy_init = nullptr;
  decltype(&curl_easy_cleanup) easy_cleanup = nullptr;
  decltype(&curl_easy_reset) easy_reset = nullptr;
  decltype(&curl_easy_setopt) easy_setopt = nullptr;
  decltype(&curl_easy_perform) easy_perform = nullptr;
  decltype(&curl_easy_getinfo) easy_getinfo = nullptr;
  decltype(&curl_easy_header) easy_header = nullptr;
  decltype(&curl_easy_strerror) easy_strerror = nullptr;
  decltype(&curl_slist_append) slist_append = nullptr;
  decltype(&curl_slist_free_all) slist_free_all = nullptr;
};

StatusOr<Curl> OpenCurl() {
  // deploy/package_sbom.py has this name too.
  void* const library = dlopen("libcurl.so.4", RTLD_NOW);
  const auto find = [library]<typename Function>(const char* name, Function& function) {
    function = reinterpret_cast<Function>(dlsym(library, name));
    return function != nullptr;
  };
  Curl curl;
  const bool found =
      library != nullptr && find("curl_global_init", curl.global_init) &&
      find("curl_easy_init", curl.easy_init) && find("curl_easy_cleanup", curl.easy_cleanup) &&
      find("curl_easy_reset", curl.easy_reset) && find("curl_easy_setopt", curl.easy_setopt) &&
      find("curl_easy_perform", curl.easy_perform) &&
      find("curl_easy_getinfo", curl.easy_getinfo) && find("curl_easy_header", curl.easy_header) &&
      find("curl_easy_strerror", curl.easy_strerror) &&
      find("curl_slist_append", curl.slist_append) &&
      find("curl_slist_free_all", curl.slist_free_all);
  if (!found) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("an archive in S3 needs libcurl 7.88 or newer; install the "
                                  "package libcurl4, or your system's libcurl: {}",
                                  dlerror()));
  }
  if (const CURLcode result = curl.global_init(CURL_GLOBAL_DEFAULT); result != CURLE_OK) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("libcurl cannot start: {}; check openssl.cnf or OPENSSL_CONF",
                                  curl.easy_strerror(result)));
  }
  return curl;
}

const StatusOr<Curl>& CurlOrError() {
  // It is never destroyed, because an upload that hangs may outlive main.
  static const auto* const kCurl = new StatusOr<Curl>(OpenCurl());
  return *kCurl;
}

const Curl& LoadedCurl() {
  COPPICE_CHECK(CurlOrError().ok(), "HttpClient needs libcurl");
  return *CurlOrError();
}

Status TransferError(CURLcode result, const char* detail, bool wants_object) {
  if (result == CURLE_WRITE_ERROR) {
    return wants_object ? MakeStatus(StatusCode::kDataLoss, "it is too large")
                        : MakeStatus(StatusCode::kUnavailable, "the response is too large");
  }
  const std::string text = Printable(*detail != 0 ? detail : LoadedCurl().easy_strerror(result));
  if (result != CURLE_PEER_FAILED_VERIFICATION && result != CURLE_SSL_CACERT_BADFILE) {
    return MakeStatus(StatusCode::kUnavailable, text);
  }
  return MakeStatus(StatusCode::kFailedPrecondition,
                    text + "; check the host's name, and --archive-cacert or AWS_CA_BUNDLE");
}

}  // namespace

// Connection is a libcurl handle, which keeps its socket open between requests. Thread: one at a
// time.
class HttpClient::Connection {
 public:
  explicit Connection(const HttpClient& client) : client_(client) {
    COPPICE_CHECK(curl_ != nullptr, "libcurl cannot start");
  }

  StatusOr<HttpReply> Send(const HttpRequest& request) {
    curl_slist* list = nullptr;
    for (const std::string& line : request.headers)
      list = LoadedCurl().slist_append(list, line.c_str());
    const std::unique_ptr<curl_slist, decltype(Curl::slist_free_all)> headers(
        list, LoadedCurl().slist_free_all);
    Configure(request);
    Set(CURLOPT_HTTPHEADER, headers.get());
    const CURLcode result = LoadedCurl().easy_perform(curl_.get());
    std::string body = std::exchange(response_, {});
    if (result != CURLE_OK) return TransferError(result, error_.data(), request.wants_object);
    CurlLong status = 0;
    LoadedCurl().easy_getinfo(curl_.get(), CURLINFO_RESPONSE_CODE, &status);
    curl_header* etag = nullptr;
    return HttpReply{
        static_cast<int>(status), std::move(body),
        LoadedCurl().easy_header(curl_.get(), "ETag", 0, CURLH_HEADER, -1, &etag) == CURLHE_OK};
  }

 private:
  void Configure(const HttpRequest& request) {
    LoadedCurl().easy_reset(curl_.get());
    error_[0] = 0;
    response_bytes_max_ = request.wants_object ? kObjectBytesMax : kDocumentBytesMax;
    Set(CURLOPT_URL, request.url.c_str());
    Set(CURLOPT_CUSTOMREQUEST, request.method);
    if (!request.body.empty()) {
      Set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
      Set(CURLOPT_POSTFIELDS, request.body.data());
    }
    if (!client_.trust_.bundle.empty()) Set(CURLOPT_CAINFO, client_.trust_.bundle.c_str());
    if (client_.trust_.exclusive) Set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
    Set(CURLOPT_LOW_SPEED_TIME,
        kStalledSeconds + static_cast<CurlLong>(request.body.size() / kUploadBytesPerSecond));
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
    LoadedCurl().easy_setopt(curl_.get(), option, value);
  }

  // libcurl counts what the kernel has accepted as sent, so that must stay close to the truth.
  static int OnSocket(void* /*unused*/, curl_socket_t socket, curlsocktype /*purpose*/) {
    const int unsent_bytes_max = 256 << 10;
    setsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_bytes_max, sizeof(unsent_bytes_max));
    return CURL_SOCKOPT_OK;
  }

  static std::size_t OnData(char* data, std::size_t /*one*/, std::size_t size, void* self) {
    Connection& connection = *static_cast<Connection*>(self);
    if (connection.response_.size() + size > connection.response_bytes_max_) return 0;
    connection.response_.append(data, size);
    return size;
  }

  // libcurl calls this at least once a second, and gives up if it does not return 0.
  static int OnProgress(void* self, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
    return static_cast<Connection*>(self)->client_.canceled_ ? 1 : 0;
  }

  const HttpClient& client_;
  std::size_t response_bytes_max_ = 0;
  std::array<char, CURL_ERROR_SIZE> error_{};
  std::string response_;
  const std::unique_ptr<CURL, decltype(Curl::easy_cleanup)> curl_{LoadedCurl().easy_init(),
                                                                  LoadedCurl().easy_cleanup};
};

Status HttpClient::LoadLibrary() {
  return CurlOrError().status();
}

HttpClient::HttpClient(Trust trust) : trust_(std::move(trust)) {}

HttpClient::~HttpClient() = default;

StatusOr<HttpReply> HttpClient::Send(const HttpRequest& request) {
  std::unique_ptr<Connection> connection;
  if (const std::lock_guard lock(mutex_); !idle_.empty()) {
    connection = std::move(idle_.back());
    idle_.pop_back();
  }
  if (connection == nullptr) connection = std::make_unique<Connection>(*this);
  StatusOr<HttpReply> reply = connection->Send(request);
  const std::lock_guard lock(mutex_);
  idle_.push_back(std::move(connection));
  return reply;
}

}  // namespace coppice::archive
