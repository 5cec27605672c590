#include "common/archive/targets/s3.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <set>
#include <thread>
#include <utility>

#include "absl/time/clock.h"
#include "common/archive/targets/signature.h"
#include "common/base/backoff.h"

namespace coppice::archive {
namespace {

constexpr int kIdlePagesMax = 10'000;

const char* MethodOf(S3Call call) {
  if (call == S3Call::kPut) return "PUT";
  return call == S3Call::kDelete ? "DELETE" : "GET";
}

std::map<std::string, std::string> BodyHeaders(std::string_view body) {
  if (body.empty()) return {};
  std::map<std::string, std::string> headers = {{"content-type", "application/octet-stream"}};
  // Object Lock requires a checksum, and this is the one that every service knows. OpenSSL has no
  // MD5 in FIPS mode, where other buckets still work.
  if (std::string md5 = ContentMd5(body); !md5.empty()) headers["content-md5"] = std::move(md5);
  return headers;
}

}  // namespace

S3Target::S3Target(Location location, int attempts)
    : location_(std::move(location)),
      attempts_(attempts),
      http_(location_.trust),
      web_identity_(location_.web_identity.token_file.empty()
                        ? nullptr
                        : std::make_unique<WebIdentityKeys>(location_.web_identity)),
      bucket_url_(location_.host_url.empty() ? &location_.bucket_url : nullptr) {}

void S3Target::Cancel() {
  http_.Cancel();
  if (web_identity_) web_identity_->Cancel();
}

S3Target::Answer S3Target::Attempt(S3Call call, const std::string& url, std::string_view body) {
  const StatusOr<S3Credentials> keys =
      web_identity_ ? web_identity_->Current() : location_.CurrentCredentials();
  if (!keys.ok()) return {{keys.status()}};
  StatusOr<std::vector<std::string>> headers = SignRequest(
      {MethodOf(call), url, BodyHeaders(body), body}, *keys, location_.region, absl::Now());
  if (!headers.ok()) return {{headers.status()}};
  StatusOr<HttpReply> reply = http_.Send({.method = MethodOf(call),
                                          .url = url,
                                          .headers = *std::move(headers),
                                          .body = body,
                                          .wants_object = call == S3Call::kGet});
  if (!reply.ok()) return {{reply.status()}};
  S3Verdict verdict = ClassifyReply(call, *reply);
  if (verdict.keys_expired && web_identity_) web_identity_->Refused(*keys);
  return {std::move(verdict), std::move(reply->body)};
}

S3Target::Answer S3Target::Request(S3Call call, const std::string& url, std::string_view body) {
  Answer answer = Attempt(call, url, body);
  if (answer.verdict.keys_expired && web_identity_) answer = Attempt(call, url, body);
  Status& status = answer.verdict.status;
  Backoff backoff(100 * kMillisecond, 10 * kSecond);
  for (int tried = 1; tried < attempts_ && absl::IsUnavailable(status); ++tried) {
    std::this_thread::sleep_for(std::chrono::microseconds(backoff.Next()));
    answer = Attempt(call, url, body);
  }
  if (!status.ok() && !IsDamage(status)) {
    status = Annotate(status, fmt::format("{} {}", MethodOf(call), url.substr(0, url.find('?'))));
  }
  return answer;
}

StatusOr<std::string> S3Target::BucketUrl() {
  if (const std::string* const known = bucket_url_) return *known;
  // Only the right URL lists the bucket. The other one names an object, or the whole service.
  std::vector<Status> errors;
  for (const std::string* const url : {&location_.host_url, &location_.bucket_url}) {
    const Query bases{.prefix = location_.prefix + FolderOf(Kind::kBase, ""), .by_folder = true};
    errors.push_back(ReadPage(*url, bases, "").status());
    if (errors.back().ok()) return *(bucket_url_ = url);
  }
  return MakeStatus(
      errors[0].code() == errors[1].code() ? errors[0].code() : StatusCode::kUnavailable,
      fmt::format("cannot list the bucket by its host ({}) or by its path ({})",
                  MessageOf(errors[0]), MessageOf(errors[1])));
}

S3Target::Answer S3Target::RequestObject(S3Call call, const Name& name, std::string_view body) {
  const StatusOr<std::string> bucket = BucketUrl();
  if (!bucket.ok()) return {{bucket.status()}};
  const std::string key = UriEncode(location_.prefix + name.ToString(), /*keep_slashes=*/true);
  return Request(call, *bucket + "/" + key, body);
}

Status S3Target::Put(const Name& name, std::string_view bytes) {
  return RequestObject(S3Call::kPut, name, bytes).verdict.status;
}

Status S3Target::Delete(const Name& name) {
  return RequestObject(S3Call::kDelete, name).verdict.status;
}

StatusOr<std::string> S3Target::Get(const Name& name) {
  Answer answer = RequestObject(S3Call::kGet, name);
  if (answer.verdict.status.ok()) return std::move(answer.body);
  if (!answer.verdict.may_be_missing) return answer.verdict.status;
  const std::string key = location_.prefix + name.ToString();
  bool exists = false;
  const Status listed = ReadPages({key}, [&](const S3Page& page) {
    exists = std::ranges::count(page.keys, key) > 0;
    return !exists;
  });
  if (exists || !listed.ok()) return answer.verdict.status;
  return MakeStatus(StatusCode::kNotFound, "the bucket does not list " + key);
}

StatusOr<S3Page> S3Target::ReadPage(const std::string& bucket_url, const Query& query,
                                    const std::string& token) {
  std::string url =
      bucket_url + "/?list-type=2&max-keys=1000&prefix=" + UriEncode(query.prefix, false);
  if (query.by_folder) url += "&delimiter=%2F";
  if (!token.empty()) url += "&continuation-token=" + UriEncode(token, false);
  if (token.empty() && !query.after.empty()) url += "&start-after=" + UriEncode(query.after, false);
  const Answer answer = Request(S3Call::kList, url);
  COPPICE_RETURN_IF_ERROR(answer.verdict.status);
  return ParseListing(answer.body);
}

Status S3Target::ReadPages(const Query& query, const std::function<bool(const S3Page&)>& visit) {
  COPPICE_ASSIGN_OR_RETURN(const std::string bucket, BucketUrl());
  std::string token;
  std::string reached;
  for (int idle_pages = 0; idle_pages < kIdlePagesMax; ++idle_pages) {
    COPPICE_ASSIGN_OR_RETURN(S3Page page, ReadPage(bucket, query, token));
    if (!visit(page) || page.next.empty()) return OkStatus();
    if (!page.keys.empty() && page.keys.back() > reached) {
      reached = page.keys.back();
      idle_pages = 0;
    }
    token = std::move(page.next);
  }
  return MakeStatus(StatusCode::kFailedPrecondition, "the bucket's listing does not end");
}

StatusOr<bool> S3Target::ListLearner(const std::string& folder, const std::string& after,
                                     const Visit& visit) {
  // SeaweedFS has listed nothing if `start-after` is outside the prefix.
  const bool begins_inside = after.starts_with(folder);
  if (folder < after && !begins_inside) return true;
  const Query query{location_.prefix + folder, begins_inside ? location_.prefix + after : ""};
  std::string last = query.after;
  bool in_order = true;
  bool more = true;
  COPPICE_RETURN_IF_ERROR(ReadPages(query, [&](const S3Page& page) {
    for (const std::string& key : page.keys) {
      if (!key.starts_with(query.prefix)) continue;
      const std::optional<Name> name = Name::Parse(key.substr(location_.prefix.size()));
      if (!name) continue;
      in_order = std::exchange(last, key) < key;
      more = in_order && visit(*name);
      if (!more) break;
    }
    return more;
  }));
  if (in_order) return more;
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "the bucket does not list keys in order; use a general purpose bucket");
}

Status S3Target::List(const std::string& folder, const std::string& after, const Visit& visit) {
  if (std::ranges::count(folder, '/') > 1) return ListLearner(folder, after, visit).status();
  // A service that walks a tree lists "a/" before "a-2/", although '-' is the lower byte. Below a
  // learner's folder both orders agree, because the chains' IDs have one length.
  const Query query{.prefix = location_.prefix + folder, .by_folder = true};
  std::set<std::string> learners;
  const auto add = [&](const std::string& key) {
    const std::size_t slash = key.find('/', query.prefix.size());
    if (!key.starts_with(query.prefix) || slash == std::string::npos) return;
    learners.insert(key.substr(0, slash + 1).substr(location_.prefix.size()));
  };
  COPPICE_RETURN_IF_ERROR(ReadPages(query, [&add](const S3Page& page) {
    std::ranges::for_each(page.folders, add);
    std::ranges::for_each(page.keys, add);  // from a service that ignores the delimiter
    return true;
  }));
  for (const std::string& learner : learners) {
    COPPICE_ASSIGN_OR_RETURN(const bool more, ListLearner(learner, after, visit));
    if (!more) break;
  }
  return OkStatus();
}

}  // namespace coppice::archive
