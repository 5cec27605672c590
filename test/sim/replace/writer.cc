#include "test/sim/replace/writer.h"

#include <fmt/format.h>

#include <utility>

#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::sim {
namespace {

// Encodes any request whose first two fields are strings.
std::string TwoStrings(std::string_view first, std::string_view second) {
  std::string out;
  PutBytesField(out, 1, first);
  PutBytesField(out, 2, second);
  return out;
}

std::string PutOnce(const Histories::Write& write) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key(write.Key());
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_result(etcdserverpb::Compare::LESS);
  compare.set_mod_revision(write.revision);
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(write.Key());
  put.set_value(write.Value());
  return txn.SerializeAsString();
}

}  // namespace

void HistoryWriter::Begin() {
  using enum api::Method;
  Enqueue(kRange, TwoStrings("a", "b"));
  if (!histories_.current().auth) return;
  for (const char* user : {"root", "app"}) {
    Enqueue(kUserAdd, TwoStrings(user, user));
    Enqueue(kUserGrantRole, TwoStrings(user, "root"));
  }
  const std::string login = TwoStrings("app", fmt::format("password {}", histories_.newest()));
  Enqueue(kUserChangePassword, login);
  Enqueue(kAuthEnable, "");
  Enqueue(kAuthenticate, login);
}

void HistoryWriter::Write(Revision count) {
  for (; count > 0; --count) Enqueue(api::Method::kTxn, "");
}

void HistoryWriter::Enqueue(api::Method method, std::string message) {
  requests_.push_back({method, std::move(message)});
  if (requests_.size() == 1) SendFirst();
}

void HistoryWriter::SendFirst() {
  Request& request = requests_.front();
  if (request.method == api::Method::kTxn) {
    request.message = PutOnce({histories_.newest(), histories_.current().acknowledged + 1});
  }
  CallOptions options;
  options.token = root_token_;
  calls_.Send(AnyVoter(), request.method, request.message, options,
              [this](const Status& status, const auto& response) { OnAnswer(status, response); });
}

void HistoryWriter::OnAnswer(const Status& status, const std::string& response) {
  using enum api::Method;
  last_status_ = status;
  const api::Method method = requests_.front().method;
  const bool exists = method == kUserAdd && MessageOf(status).ends_with("already exists");
  if (!status.ok() && !exists) {
    world_.After(50 * kMillisecond, [this] { Retry(); });
    return;
  }
  Histories::History& history = histories_.current();
  if (method == kRange) {
    history.acknowledged = static_cast<Revision>(VarintFieldOf(BytesFieldOf(response, 1), 3));
    history.fork = history.acknowledged - history.bump;
  }
  if (method == kAuthenticate) history.token = BytesFieldOf(response, 2);
  if (method == kTxn) ++history.acknowledged;
  requests_.pop_front();
  if (!idle()) SendFirst();
}

void HistoryWriter::Retry() {
  const StatusCode code = last_status_.code();
  if (code == StatusCode::kUnavailable || code == StatusCode::kDeadlineExceeded) return SendFirst();
  calls_.Send(AnyVoter(), api::Method::kAuthenticate, TwoStrings("root", "root"), {},
              [this](const Status& /*status*/, const std::string& response) {
                root_token_ = BytesFieldOf(response, 2);
                SendFirst();
              });
}

}  // namespace coppice::sim
