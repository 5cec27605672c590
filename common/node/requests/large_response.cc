#include "common/node/requests/large_response.h"

#include <algorithm>
#include <string>
#include <utility>
#include <variant>

namespace coppice::node {
namespace {

constexpr std::size_t kResponsePartBytes = 64U << 10;

struct ResultBytes {
  std::size_t operator()(const mvcc::RangeResult& range) const { return range.kvs.size(); }
  std::size_t operator()(const mvcc::PutResult& put) const { return put.prev_kv.size(); }
  std::size_t operator()(const mvcc::DeleteResult& erase) const { return erase.prev_kvs.size(); }
  std::size_t operator()(const std::unique_ptr<mvcc::TxnResult>& txn) const {
    return (*this)(*txn);
  }
  std::size_t operator()(const mvcc::TxnResult& txn) const {
    std::size_t bytes = 0;
    for (const mvcc::OpResult& response : txn.responses) bytes += std::visit(*this, response);
    return bytes;
  }
};

}  // namespace

std::size_t ReturnedBytes(const mvcc::CommandResult& result) {
  if (const auto* txn = std::get_if<mvcc::TxnResult>(&result.value)) return ResultBytes()(*txn);
  const auto* const erase = std::get_if<mvcc::DeleteResult>(&result.value);
  return erase == nullptr ? 0 : ResultBytes()(*erase);
}

struct LargeResponse::Body {
  std::string bytes;
  std::size_t sent = 0;
  Held held;
};

LargeResponse::LargeResponse(PendingWrite write, const api::ResponseHeader& header,
                             mvcc::CommandResult result, const api::Served& served, Budget* memory)
    : replier_(std::move(write.replier)),
      encode_(write.encode),
      header_(header),
      result_(std::move(result)),
      served_(served),
      body_(std::make_shared<Body>()) {
  if (memory != nullptr) body_->held = Held(*memory);
  body_->held.Force(ReturnedBytes(result_));
}

void LargeResponse::Work() {
  encode_(header_, result_, body_->bytes);
  result_.value = std::monostate();
}

void LargeResponse::Done() {
  auto next = [body = body_](std::string& out) {
    const std::size_t size = std::min(kResponsePartBytes, body->bytes.size() - body->sent);
    out.append(body->bytes, body->sent, size);
    body->sent += size;
    return body->sent < body->bytes.size();
  };
  replier_->Parts(body_->bytes.size(), std::make_unique<api::MadeParts>(std::move(next), served_));
}

}  // namespace coppice::node
