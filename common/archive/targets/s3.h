#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "common/archive/target.h"
#include "common/archive/targets/http.h"
#include "common/archive/targets/location.h"
#include "common/archive/targets/web_identity.h"

namespace coppice::archive {

// S3Target keeps the objects in a bucket. Its errors are those of ClassifyReply. Thread: built on
// main's, then any.
class S3Target final : public Target {
 public:
  S3Target(Location location, int attempts);

  Status Put(const Name& name, std::string_view bytes) override;
  StatusOr<std::string> Get(const Name& name) override;
  Status List(const std::string& folder, const std::string& after, const Visit& visit) override;
  Status Delete(const Name& name) override;
  void Cancel() override;

 private:
  struct Answer {
    S3Verdict verdict;
    std::string body{};
  };
  // Selects keys, which include the location's prefix.
  struct Query {
    std::string prefix;
    std::string after{};
    bool by_folder = false;
  };

  Answer Attempt(S3Call call, const std::string& url, std::string_view body);
  Answer Request(S3Call call, const std::string& url, std::string_view body = {});
  Answer RequestObject(S3Call call, const Name& name, std::string_view body = {});
  StatusOr<S3Page> ReadPage(const std::string& bucket_url, const Query& query,
                            const std::string& token);
  // Passes each page to `visit`, until that returns false.
  Status ReadPages(const Query& query, const std::function<bool(const S3Page&)>& visit);
  // Lists a folder that has one learner's objects. Returns false once `visit` has.
  StatusOr<bool> ListLearner(const std::string& folder, const std::string& after,
                             const Visit& visit);
  // Asks the service, until it has answered once, if the location leaves two possibilities.
  StatusOr<std::string> BucketUrl();

  const Location location_;
  const int attempts_;
  HttpClient http_;
  const std::unique_ptr<WebIdentityKeys> web_identity_;  // may be null
  std::atomic<const std::string*> bucket_url_;           // into location_; null until it is known
};

}  // namespace coppice::archive
