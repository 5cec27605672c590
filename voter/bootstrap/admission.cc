#include "voter/bootstrap/admission.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "common/base/log.h"

namespace coppice::voter {
namespace {

constexpr Micros kPatience = kSecond;  // before it says whom it waits for
constexpr Micros kSayAgain = 30 * kSecond;

}  // namespace

// The connection to another voter.
class Admission::Asking final : public links::Link::Observer {
 public:
  Asking(Admission& admission, PeerAddress peer) : admission_(admission), peer_(std::move(peer)) {}

  void Dial() {
    links::Link::Options options = peer_.LinkFor(io::ConnectionClass::kRaft);
    options.pause_max = links::Link::kStartupPauseMax;
    const Rng rng(admission_.rng_.Next());
    link_.emplace(admission_.loop_, admission_.transport_, std::move(options), *this, rng).Start();
  }
  void Stop() { link_.reset(); }

  void OnUp(links::Link& /*link*/, io::Connection& connection) override {
    if (connection.peer().node_id == peer_.id.value()) return;
    connection.Close(MakeStatus(StatusCode::kFailedPrecondition,
                                fmt::format("{}:{} is another node, {:x}", peer_.host, peer_.port,
                                            connection.peer().node_id)));
  }
  void OnFrame(links::Link& /*link*/, const io::Frame& frame) override {
    const auto known_as = ReadKnownAs(frame);
    if (!known_as) return;
    knows_ = *known_as == admission_.directories_.own();
    admission_.Knows(peer_, *known_as);
  }
  void OnDown(links::Link& /*link*/, const Status& reason) override { Failed(reason); }
  void OnFailed(links::Link& /*link*/, const Status& reason) override { Failed(reason); }

  bool knows() const { return knows_; }
  std::string Missing() const {
    return last_.empty() ? peer_.name : fmt::format("{} ({})", peer_.name, last_);
  }

 private:
  void Failed(const Status& status) {
    // The reminder of who is missing may be half a minute away.
    if (status.code() == StatusCode::kFailedPrecondition && refusal_ != MessageOf(status)) {
      refusal_ = MessageOf(status);
      COPPICE_LOG(kWarn, "cannot form a cluster with voter {}: {}", peer_.name, refusal_);
      admission_.met_stranger_ = true;
      admission_.ReportStranger();
    }
    if (admission_.expects_replacements_) knows_ = false;
    last_ = MessageOf(status);
    if (knows_) Stop();
  }

  Admission& admission_;
  const PeerAddress peer_;
  bool knows_ = false;
  std::string last_;     // why there is no answer
  std::string refusal_;  // the last one that was logged
  std::optional<links::Link> link_;
};

// The connections that other voters dial.
class Admission::Answering final : public io::ConnectionHandler {
 public:
  explicit Answering(Admission& admission) : admission_(admission) {}
  void OnOpen(io::Connection& connection) override {
    // One that was refused is about to exit or rejoin: it remembers nobody any more.
    if (admission_.refused_) {
      return connection.Close(
          MakeStatus(StatusCode::kUnavailable, "this voter's first start was refused"));
    }
    Greet(admission_.directories_, connection);
    if (!admission_.directories_.in_doubt()) return;
    admission_.End(
        MakeStatus(StatusCode::kInternal,
                   "cannot sync member/directories: repair the disk, then restart this voter"));
  }
  void OnFrame(io::Connection& /*connection*/, const io::Frame& /*frame*/) override {}
  void OnClosed(io::Connection& /*connection*/, const Status& /*reason*/) override {}

 private:
  Admission& admission_;
};

// Learners and proxies.
class Admission::Waiting final : public io::ConnectionHandler {
 public:
  void OnOpen(io::Connection& /*connection*/) override {}
  void OnFrame(io::Connection& /*connection*/, const io::Frame& /*frame*/) override {}
  void OnClosed(io::Connection& /*connection*/, const Status& /*reason*/) override {}
};

Admission::Admission(io::Loop& loop, io::Transport& transport, Directories& directories,
                     const Cluster& cluster, Rng rng)
    : loop_(loop),
      transport_(transport),
      directories_(directories),
      rng_(rng),
      wanted_(
          static_cast<std::size_t>(Directories::Enough(static_cast<int>(cluster.voters.size())))),
      answering_(std::make_unique<Answering>(*this)),
      waiting_(std::make_unique<Waiting>()) {
  for (PeerAddress& peer : cluster.Others()) {
    others_.push_back(peer.id);
    asking_.push_back(std::make_unique<Asking>(*this, std::move(peer)));
  }
}

Admission::~Admission() {
  Stop();
}

void Admission::Start(Done done) {
  done_ = std::move(done);
  for (const auto& asking : asking_) asking->Dial();
  timer_.At(loop_.now() + kPatience, [this] { SayWhoIsMissing(); });
}

io::ConnectionHandler* Admission::Accept(const io::Hello& peer) {
  if (peer.connection_class != io::ConnectionClass::kRaft) return waiting_.get();
  const bool known =
      std::find(others_.begin(), others_.end(), NodeId(peer.node_id)) != others_.end();
  return known ? answering_.get() : nullptr;
}

void Admission::Knows(const PeerAddress& peer, std::uint64_t known_as) {
  if (known_as != directories_.own()) {
    return End(MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("voter {} knows this voter by another data directory. Starting with an empty "
                    "one could lose acknowledged writes. Use the original directory or, if it is "
                    "lost, replace the member: `member remove`, `member add`, then start with "
                    "--initial-cluster-state existing (docs/operating/recover.md)",
                    peer.name)));
  }
  const auto count = std::count_if(asking_.begin(), asking_.end(),
                                   [](const auto& asking) { return asking->knows(); });
  if (static_cast<std::size_t>(count) >= wanted_) End(OkStatus());
}

void Admission::End(const Status& status) {
  if (std::exchange(over_, true)) return;
  refused_ = !status.ok();
  Stop();
  done_(status);
}

void Admission::Abandon() {
  over_ = refused_ = true;
  Stop();
}

void Admission::Stop() {
  for (const auto& asking : asking_) asking->Stop();
  timer_.Cancel();
}

void Admission::ExpectReplacements(std::function<void()> on_stranger) {
  expects_replacements_ = true;
  on_stranger_ = std::move(on_stranger);
}

void Admission::ReportStranger() {
  if (met_stranger_ && overdue_ && !over_ && on_stranger_) std::exchange(on_stranger_, nullptr)();
}

void Admission::SayWhoIsMissing() {
  std::string names;
  std::size_t count = 0;
  for (const auto& asking : asking_) {
    if (asking->knows()) {
      ++count;
      continue;
    }
    if (!names.empty()) names += ", ";
    names += asking->Missing();
  }
  COPPICE_LOG(kWarn,
              "this voter's first start waits until {} more of the other voters have answered: {}",
              wanted_ - count, names);
  timer_.At(loop_.now() + kSayAgain, [this] { SayWhoIsMissing(); });
  overdue_ = true;
  ReportStranger();
}

}  // namespace coppice::voter
