#include "common/node/services/hash_service.h"

#include <utility>

#include "common/api/errors.h"
#include "common/api/hash_request.h"
#include "common/node/requests/long_read.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

constexpr std::int64_t kHashSteps = 100'000;  // as SideWork orders work: all of them take as long

// As etcd's of a store that was never compacted.
constexpr Revision kNeverCompacted = -1;

}  // namespace

class HashService::Job final : public SideJob {
 public:
  Job(StateAccess& state, api::Method method, const mvcc::HashOp& op,
      std::unique_ptr<api::Replier> replier)
      : state_(state),
        store_(state.store()),
        method_(method),
        op_(op),
        replier_(std::move(replier)) {}

  bool IsAwaited() const override { return replier_->IsAwaited(); }
  void Cancel() override { effort_.Cancel(); }
  void Work() override { error_ = store_.HashKv(op_, &effort_, result_); }
  void Done() override {
    if (error_ != mvcc::Error::kNone) return replier_->Fail(api::ToStatus(error_));
    if (effort_.over()) return;  // canceled
    if (method_ == api::Method::kHash) {
      etcdserverpb::HashResponse response;
      response.set_hash(result_.hash);
      return Send(response);
    }
    etcdserverpb::HashKVResponse response;
    response.set_hash(result_.hash);
    response.set_hash_revision(result_.revision);
    response.set_compact_revision(result_.compact_revision > 0 ? result_.compact_revision
                                                               : kNeverCompacted);
    Send(response);
  }

 private:
  template <typename Message>
  void Send(Message& response) {
    const Facts& facts = *state_.facts();
    FillHeader(facts, state_.view(), *response.mutable_header());
    response.mutable_header()->set_revision(result_.newest);
    Reply(*replier_, response, ServedBy(facts));
  }

  StateAccess& state_;
  const mvcc::Store& store_;
  const api::Method method_;
  const mvcc::HashOp op_;
  const std::unique_ptr<api::Replier> replier_;
  LongEffort effort_{nullptr};
  mvcc::Error error_ = mvcc::Error::kNone;
  mvcc::HistoryHash result_;
};

HashService::HashService(io::Loop& loop, process::Host* host, StateAccess& state) : state_(state) {
  if (host == nullptr) return;
  side_ = std::make_unique<SideWork>(
      loop, host->MakeWorker(loop, "hash", process::Host::Urgency::kOneWaits));
}

void HashService::Register(MethodTable& table) {
  table.Add<&HashService::HashKv>(api::Method::kHashKv, *this);
  table.Add<&HashService::Hash>(api::Method::kHash, *this);
}

void HashService::HashKv(const api::Request& request, const pb::HashKVRequest& parsed,
                         std::unique_ptr<api::Replier> replier) {
  const bool rehash = request.bytes == api::EncodeHashKvRequest(parsed.revision(), /*rehash=*/true);
  Add(request, {.revision = parsed.revision(), .remembered = !rehash}, std::move(replier));
}

// etcd's covers its whole database, which no two of its members have alike. Ours covers what
// replicas have in common: the keys and their history.
void HashService::Hash(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  Add(request, {}, std::move(replier));
}

void HashService::Add(const api::Request& request, const mvcc::HashOp& op,
                      std::unique_ptr<api::Replier> replier) {
  side_->Add(std::make_unique<Job>(state_, request.method, op, std::move(replier)), request.origin,
             kHashSteps);
}

}  // namespace coppice::node
