#include "common/node/services/kv_service.h"

#include <algorithm>
#include <string>
#include <utility>
#include <variant>

#include "common/api/errors.h"
#include "common/api/wire/encode.h"
#include "common/api/wire/parse.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

constexpr std::size_t kErasingMax = 1000;  // compactions that wait for their rows to be gone

void EncodePutResult(const api::ResponseHeader& header, const mvcc::CommandResult& result,
                     std::string& out) {
  api::EncodePut(header, std::get<mvcc::PutResult>(result.value), out);
}

void EncodeDeleteResult(const api::ResponseHeader& header, const mvcc::CommandResult& result,
                        std::string& out) {
  api::EncodeDelete(header, std::get<mvcc::DeleteResult>(result.value), out);
}

void EncodeTxnResult(const api::ResponseHeader& header, const mvcc::CommandResult& result,
                     std::string& out) {
  // What a write may return is far below what a response can take (StateAccess::Write).
  api::EncodeTxn(header, std::get<mvcc::TxnResult>(result.value), out);
}

// The highest revision that a range names, in any branch; 0 if none does.
Revision NamedRevision(const mvcc::TxnOp& txn) {
  Revision revision = 0;
  for (const auto* branch : {&txn.success, &txn.failure}) {
    for (const mvcc::Op& op : *branch) {
      if (const auto* range = std::get_if<mvcc::RangeOp>(&op)) {
        revision = std::max(revision, range->revision);
      } else if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnOp>>(&op)) {
        revision = std::max(revision, NamedRevision(**nested));
      }
    }
  }
  return revision;
}

// PhysicalReplier holds back the response to a compaction until its rows are gone.
class PhysicalReplier final : public api::ForwardingReplier {
 public:
  PhysicalReplier(CoreChannel& core, std::unique_ptr<api::Replier> client)
      : ForwardingReplier(std::move(client)), core_(core) {}
  void Ok(std::span<const std::string_view> pieces, const api::Served& served) override {
    std::string response;
    for (const std::string_view piece : pieces) response += piece;
    auto erased = [response, served](auto&, auto&, std::unique_ptr<api::Replier> to) {
      ReplyBytes(*to, response, served);
    };
    core_.Call<Completion>(AwaitErased{}, /*no deadline*/ {}, std::move(replier_),
                           std::move(erased));
  }

 private:
  CoreChannel& core_;
};

}  // namespace

void KvService::Register(MethodTable& table) {
  table.Add<&KvService::Range>(api::Method::kRange, *this);
  table.Add<&KvService::Put>(api::Method::kPut, *this);
  table.Add<&KvService::DeleteRange>(api::Method::kDeleteRange, *this);
  table.Add<&KvService::Txn>(api::Method::kTxn, *this);
  table.Add<&KvService::Compact>(api::Method::kCompact, *this);
}

void KvService::Range(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  api::ParsedRange parsed;
  if (const Status status = api::ParseRange(request.bytes, parsed); !status.ok()) {
    return replier->Fail(status);
  }
  const Revision revision = parsed.op.revision;
  state_.Read(request, std::move(parsed.op), std::move(replier), revision);
}

void KvService::Put(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  mvcc::PutOp op;
  if (const Status status = api::ParsePut(request.bytes, op); !status.ok()) {
    return replier->FailNotProposed(status);
  }
  state_.Write(request, std::move(op), EncodePutResult, std::move(replier));
}

void KvService::DeleteRange(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  mvcc::DeleteOp op;
  if (const Status status = api::ParseDelete(request.bytes, op); !status.ok()) {
    return replier->FailNotProposed(status);
  }
  state_.Write(request, std::move(op), EncodeDeleteResult, std::move(replier));
}

void KvService::Txn(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  mvcc::TxnOp txn;
  if (const Status status = api::ParseTxn(request.bytes, state_.limits(), txn); !status.ok()) {
    return replier->FailNotProposed(status);
  }
  if (mvcc::ReadOnly(txn)) {
    const Revision revision = NamedRevision(txn);
    return state_.Read(request, std::move(txn), std::move(replier), revision);
  }
  state_.Write(request, std::move(txn), EncodeTxnResult, std::move(replier));
}

void KvService::Compact(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  api::ParsedCompact parsed;
  if (const Status status = api::ParseCompact(request.bytes, parsed); !status.ok()) {
    return replier->FailNotProposed(status);
  }
  if (parsed.physical) {
    if (state_.core().waiting<AwaitErased>() >= kErasingMax) {
      return replier->FailNotProposed(api::ToStatus(api::EtcdError::kRequestTooManyRequests));
    }
    replier = std::make_unique<PhysicalReplier>(state_.core(), std::move(replier));
  }
  state_.Write(request, parsed.op, EncodeNoResult, std::move(replier));
}

}  // namespace coppice::node
