#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "common/archive/targets/location.h"
#include "common/archive/targets/s3_reply.h"

namespace coppice::archive {

struct HttpRequest {
  const char* method = "GET";
  std::string url{};
  std::vector<std::string> headers{};
  std::string_view body{};
  bool wants_object = false;  // the reply may have kObjectBytesMax, and more is DataLoss
};

// HttpClient sends requests through libcurl, and keeps their connections. It follows no redirect,
// and contacts only the URL or the HTTP proxy of the environment. Thread: any.
class HttpClient {
 public:
  // Loads libcurl, which must succeed before any Send. The error names the package. Thread: main's.
  static Status LoadLibrary();

  explicit HttpClient(Trust trust);
  ~HttpClient();

  // Blocks. Unavailable is an error that may pass by itself.
  StatusOr<HttpReply> Send(const HttpRequest& request);
  // Makes the running requests, and all later ones, fail within about a second.
  void Cancel() { canceled_ = true; }

 private:
  class Connection;

  const Trust trust_;
  std::atomic<bool> canceled_{false};
  std::mutex mutex_;
  std::vector<std::unique_ptr<Connection>> idle_;  // guarded by mutex_
};

}  // namespace coppice::archive
