#include "common/node/services/backup_service.h"

#include <algorithm>
#include <atomic>
#include <functional>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/backup/etcd_file.h"
#include "common/io/timer.h"
#include "common/mvcc/rows.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

constexpr int kBackupsMax = 2;
constexpr std::size_t kPartBytes = 512U << 10;
constexpr Micros kRoundAttemptMax = kSecond;
constexpr Micros kUnreadMax = 60 * kSecond;  // a piece that is ready
// A replaced store keeps its files and its index, and the node can install no further snapshot.
constexpr Micros kReplacedStoreKept = 30 * kSecond;
constexpr std::int64_t kSteps = 100'000;  // as SideWork orders work: after what is shorter

Status TooManyBackups() {
  return MakeStatus(StatusCode::kResourceExhausted,
                    "too many backups in progress on this node: use another node, or retry later");
}

Status Unread() {
  return MakeStatus(StatusCode::kDeadlineExceeded,
                    "the backup was given up, as nobody has read it for a minute: ask again");
}

Status StoreReplaced() {
  return MakeStatus(StatusCode::kUnavailable,
                    "the backup was canceled, because this node has installed a snapshot and must "
                    "free its previous store: retry");
}

}  // namespace

// The store as it was at one moment, and how much of it has become the file.
struct BackupService::Backup {
  explicit Backup(std::shared_ptr<int> all) : count(std::move(all)) { ++*count; }
  ~Backup() { --*count; }
  Backup(const Backup&) = delete;
  Backup& operator=(const Backup&) = delete;

  const std::shared_ptr<int> count;
  std::shared_ptr<mvcc::KvEngine> engine;
  std::unique_ptr<mvcc::KvSnapshot> rows;
  std::unique_ptr<backup::EtcdFile> file;
};

// Beside the loop: a piece of the file.
class BackupService::Making final : public SideJob {
 public:
  struct Piece {
    Parts* parts = nullptr;  // null once nobody takes the answer
    StatusOr<bool> more = true;
    std::string bytes;
  };
  Making(std::shared_ptr<Backup> backup, std::shared_ptr<Piece> piece)
      : backup_(std::move(backup)), piece_(std::move(piece)) {}
  bool IsAwaited() const override { return piece_->parts != nullptr; }
  void Work() override { piece_->more = backup_->file->Next(kPartBytes, piece_->bytes); }
  void Done() override;

 private:
  const std::shared_ptr<Backup> backup_;
  const std::shared_ptr<Piece> piece_;
};

class BackupService::Parts final : public api::PartSource {
 public:
  Parts(BackupService& service, std::shared_ptr<Backup> backup, const io::Origin& client,
        const api::Served& served)
      : loop_(service.loop_),
        store_(service.state_.store()),
        backup_(std::move(backup)),
        side_(*service.side_),
        client_(client),
        served_(served) {
    piece_->parts = this;
    AwaitClient();
  }
  ~Parts() override { piece_->parts = nullptr; }

  Next Take(std::string& out) override {
    if (making_) return Next::kWait;
    give_up_.Cancel();
    if (backup_ != nullptr && KeepsReplacedStore()) GiveUp(StoreReplaced());
    if (backup_ == nullptr) return Next::kLost;
    if (!std::exchange(made_, false)) {
      Make();
      return Next::kWait;
    }
    out += piece_->bytes;
    piece_->bytes.clear();
    if (!piece_->more.ok()) return Next::kLost;
    if (!*piece_->more) return Next::kEnd;
    Make();  // while this piece is sent
    return Next::kMore;
  }
  void SetReady(std::function<void()> ready) override { ready_ = std::move(ready); }
  api::Served served() const override { return served_; }
  Status status() const override { return piece_->more.status(); }

  void Made() {
    making_ = false;
    made_ = true;
    AwaitClient();
    const auto ready = ready_;  // may destroy this
    if (ready) ready();
  }

 private:
  void Make() {
    making_ = true;
    side_.Add(std::make_unique<Making>(backup_, piece_), client_, kSteps);
  }
  void AwaitClient() {
    give_up_.At(loop_.now() + kUnreadMax, [this] { GiveUp(Unread()); });
  }
  void GiveUp(const Status& reason) {
    backup_ = nullptr;
    piece_->more = reason;
  }
  bool KeepsReplacedStore() {
    if (backup_->engine == store_.engine()) return false;
    replaced_at_ = std::min(replaced_at_, loop_.now());
    return loop_.now() - replaced_at_ >= kReplacedStoreKept;
  }

  io::Loop& loop_;
  mvcc::Store& store_;
  std::shared_ptr<Backup> backup_;  // null: given up
  SideWork& side_;
  const io::Origin client_;
  const api::Served served_;
  const std::shared_ptr<Making::Piece> piece_ = std::make_shared<Making::Piece>();
  std::function<void()> ready_;
  bool making_ = false;
  bool made_ = false;
  io::Timer give_up_{loop_};
  Time replaced_at_ = kNever;  // when Take first saw that
};

void BackupService::Making::Done() {
  if (piece_->parts != nullptr) piece_->parts->Made();
}

// Beside the loop: how long the file will be.
class BackupService::Measuring final : public SideJob {
 public:
  Measuring(BackupService& service, const api::Request& request,
            std::unique_ptr<api::Replier> replier)
      : service_(service),
        request_(request),
        replier_(std::move(replier)),
        backup_(std::make_shared<Backup>(service.backups_)) {}
  bool IsAwaited() const override { return replier_->IsAwaited(); }
  void Cancel() override { canceled_ = true; }
  void Work() override {
    backup_->engine = service_.state_.store().engine();
    backup_->rows = backup_->engine->TakeSnapshot();
    backup_->file = std::make_unique<backup::EtcdFile>(*backup_->rows);
    status_ = backup_->file->Measure([this] { return !canceled_; });
  }
  void Done() override {
    if (!status_.ok()) return replier_->Fail(status_);
    // The file may have data that was written after the request was checked.
    StateAccess& state = service_.state_;
    const mvcc::Error refusal = state.AccessOf(state.view(), request_).CheckRoot();
    if (refusal != mvcc::Error::kNone) return state.Refuse(refusal, request_, *replier_);
    replier_->Parts(backup_->file->bytes(),
                    std::make_unique<Parts>(service_, backup_, request_.origin,
                                            ServedBy(*service_.state_.facts())));
  }

 private:
  BackupService& service_;
  const api::Request request_;
  const std::unique_ptr<api::Replier> replier_;
  const std::shared_ptr<Backup> backup_;
  std::atomic<bool> canceled_ = false;
  Status status_;
};

// RoundAttempt goes on with a serializable backup whose ReadIndex round has timed out.
class BackupService::RoundAttempt final : public api::ForwardingReplier {
 public:
  RoundAttempt(BackupService& service, const api::Request& request,
               std::unique_ptr<api::Replier> client)
      : ForwardingReplier(std::move(client)), service_(service), request_(request) {}

  void Fail(const Status& status) override {
    if (status != api::ToStatus(api::EtcdError::kTimeout) || !replier_->IsAwaited()) {
      return replier_->Fail(status);
    }
    // Not as a read, which a learner that lost writes in a crash would hold.
    if (request_.consistency.min_revision <= service_.state_.view().revision) {
      return service_.Start(request_, std::move(replier_));
    }
    service_.StartWhenFresh(request_, request_, std::move(replier_));
  }

 private:
  BackupService& service_;
  const api::Request request_;
};

BackupService::BackupService(io::Loop& loop, process::Host* host, StateAccess& state)
    : loop_(loop), state_(state) {
  if (host == nullptr) return;
  side_ = std::make_unique<SideWork>(
      loop, host->MakeWorker(loop, "backup", process::Host::Urgency::kOneWaits));
}

void BackupService::Register(MethodTable& table) {
  table.Add<&BackupService::Snapshot>(api::Method::kSnapshot, *this);
}

void BackupService::Snapshot(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (request.consistency.mode != ReadMode::kSerializable) {
    return StartWhenFresh(request, request, std::move(replier));
  }
  api::Request round = request;
  round.consistency.mode = ReadMode::kLinearizable;
  // Half of a short deadline is left for the backup itself.
  round.deadline = loop_.now() + std::min(kRoundAttemptMax, (request.deadline - loop_.now()) / 2);
  StartWhenFresh(request, round,
                 std::make_unique<RoundAttempt>(*this, request, std::move(replier)));
}

// `read` has the consistency to wait for, and the deadline of that wait.
void BackupService::StartWhenFresh(const api::Request& request, const api::Request& read,
                                   std::unique_ptr<api::Replier> replier) {
  Question start = [this, request](const mvcc::ReadView& /*view*/, std::unique_ptr<api::Replier> to,
                                   const api::Served& /*served*/) {
    Start(request, std::move(to));
  };
  state_.Read(read, std::move(start), std::move(replier));
}

void BackupService::Start(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (*backups_ >= kBackupsMax) return replier->Fail(TooManyBackups());
  side_->Add(std::make_unique<Measuring>(*this, request, std::move(replier)), request.origin,
             kSteps);
}

}  // namespace coppice::node
