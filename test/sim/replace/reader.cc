#include "test/sim/replace/reader.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <memory>
#include <optional>

#include "etcd/rpc.pb.h"

namespace coppice::sim {
namespace {

constexpr const char* kListNames[] = {"a linearizable list", "a bounded list",
                                      "a serializable list", "a list within a write"};

template <typename Request>
void SelectAllKeys(Request& request) {
  request.set_key("k/");
  request.set_range_end("k0");
}

}  // namespace

// Watcher holds one watch at a time. It never resumes one, because a client cannot do so safely.
class HistoryReader::Watcher final : public CallEvents {
 public:
  explicit Watcher(HistoryReader& owner) : owner_(owner), histories_(owner.histories_) {}

  bool open() const { return call_ != nullptr; }

  void Open() {
    CallOptions options;
    options.path = api::FindMethod(api::Method::kWatch)->path;
    sent_ = owner_.Prepare("a watch", options);
    Rng& rng = owner_.world_.rng();
    next_ = rng.Chance(0.5) ? 0 : rng.Between(2, histories_[histories_.newest()].acknowledged + 1);
    if (next_ == 0) sent_.oldest = histories_.newest();  // its creation is linearizable
    author_.reset();
    etcdserverpb::WatchRequest request;
    SelectAllKeys(*request.mutable_create_request());
    request.mutable_create_request()->set_start_revision(next_);
    // A watch may start at the raised revision, which has no event.
    const Histories::History& newest = histories_[histories_.newest()];
    if (newest.bump > 0 && next_ - newest.bump == newest.fork) ++next_;
    call_ = owner_.world_.Open(owner_.endpoint_, options, *this);
    call_->Send(request.SerializeAsString());
  }

  std::string Behind(Revision revision) const {
    if (!open() || !author_) return "";
    if (!ContinuesIn(histories_.newest())) return "a watch of an old history is still open";
    return next_ > revision ? "" : fmt::format("a watch waits for revision {}", next_);
  }

 private:
  bool ContinuesIn(Histories::Id history) const {
    return !author_ || histories_.Survives({*author_, next_ - 1}, history);
  }

  void OnMessage(std::string_view message) override {
    etcdserverpb::WatchResponse response;
    response.ParseFromArray(message.data(), static_cast<int>(message.size()));
    if (response.canceled()) return call_.reset();
    if (response.created() && next_ == 0) {
      next_ = response.header().revision() + 1;
      if (sent_.oldest == histories_.newest()) {
        author_ = histories_.AuthorOf(sent_.oldest, next_ - 1);
      }
    }
    for (const mvccpb::Event& event : response.events()) OnEvent(event.kv());
  }

  void OnEvent(const mvccpb::KeyValue& kv) {
    const auto write = histories_.FindEvent(next_, kv.value());
    if (!write || kv.mod_revision() != next_) {
      return owner_.Fail(sent_, fmt::format("expects revision {}, and gets {} as revision {}",
                                            next_, kv.value(), kv.mod_revision()));
    }
    if (author_ && histories_.AuthorOf(write->author, next_ - 1) != *author_) {
      owner_.Fail(sent_, fmt::format("continues from history {} with {}", *author_, kv.value()));
    }
    owner_.Check(sent_, *write);
    author_ = write->author;
    ++next_;
  }

  void OnEnd(const CallEnd& end) override {
    if (end.status.ok()) owner_.Fail(sent_, "ends without an error");
    if (!ContinuesIn(histories_.newest())) owner_.coverage_.Add("old-watches-ended");
    call_.reset();
  }

  HistoryReader& owner_;
  const Histories& histories_;
  Sent sent_;
  Revision next_ = 0;                    // 0: the server chooses
  std::optional<Histories::Id> author_;  // of the revision before `next_`, once known
  std::unique_ptr<Call> call_;
};

HistoryReader::HistoryReader(ClientWorld& world, int endpoint, const Histories& histories,
                             Coverage& coverage, std::vector<Violation>& violations)
    : world_(world),
      endpoint_(endpoint),
      histories_(histories),
      coverage_(coverage),
      violations_(violations),
      calls_(world) {
  for (int i = 0; i < 3; ++i) watchers_.emplace_back(*this);
  world_.After(0, [this] { Tick(); });
}

HistoryReader::~HistoryReader() = default;

void HistoryReader::Tick() {
  world_.After(world_.rng().Between(0, 300 * kMillisecond), [this] { Tick(); });
  List(static_cast<Kind>(++ticks_ % kKinds));
  // One watch is short-lived, and joins what a proxy has buffered for the others.
  if (ticks_ % 10 == 0) watchers_.front().Open();
  for (Watcher& watcher : watchers_) {
    if (!watcher.open() && world_.rng().Chance(0.3)) watcher.Open();
  }
}

HistoryReader::Sent HistoryReader::Prepare(std::string_view what, CallOptions& options) {
  Sent sent{.what = what, .login = std::nullopt, .oldest = served_};
  // Each kind of list has the current token at least every other time.
  const Histories::Id newest = histories_.newest();
  const Histories::Id issuer = ticks_ / kKinds % 2 == 0 ? newest : world_.rng().Below(newest + 2);
  if (issuer <= newest) options.token = histories_[issuer].token;
  if (!options.token.empty()) sent.login = issuer;
  return sent;
}

void HistoryReader::List(Kind kind) {
  CallOptions options;
  Sent sent = Prepare(kListNames[kind], options);
  if (kind == kBounded) {
    options.consistency = "bounded";
    options.max_staleness = "900ms";  // less than a second by any clock
    sent.oldest = std::max(sent.oldest, histories_.CurrentAt(world_.TrueNow() - kSecond));
  } else if (kind != kSerializable) {
    sent.oldest = histories_.newest();
    sent.revision_min = histories_[sent.oldest].acknowledged;
  }
  etcdserverpb::TxnRequest txn;
  etcdserverpb::RangeRequest& range = *txn.add_success()->mutable_request_range();
  SelectAllKeys(range);
  range.set_serializable(kind == kSerializable);
  // This write goes through the log, but makes no revision.
  txn.add_success()->mutable_request_delete_range()->set_key("absent");
  calls_.Send(endpoint_, kind == kInWrite ? api::Method::kTxn : api::Method::kRange,
              kind == kInWrite ? txn.SerializeAsString() : range.SerializeAsString(), options,
              [this, kind, sent](const Status& status, const std::string& response) {
                if (status.ok()) return CheckList(kind, sent, response);
                last_error_ = status;
                if (status.code() == StatusCode::kUnauthenticated && sent.login < served_) {
                  coverage_.Add("old-tokens-refused");
                }
              });
}

void HistoryReader::CheckList(Kind kind, const Sent& sent, const std::string& response) {
  etcdserverpb::RangeResponse range;
  if (kind == kInWrite) {
    etcdserverpb::TxnResponse txn;
    txn.ParseFromString(response);
    range = txn.responses(0).response_range();
  } else {
    range.ParseFromString(response);
  }
  Histories::Keys keys;
  for (const mvccpb::KeyValue& kv : range.kvs()) keys[kv.key()] = kv.value();
  const Revision revision = range.header().revision();
  const auto write = histories_.FindState(revision, keys);
  if (!write) {
    return Fail(sent, fmt::format("matches no history at revision {}: {}", revision, keys));
  }
  if (sent.oldest == histories_.newest() && revision < sent.revision_min) {
    Fail(sent, fmt::format("returns {} after revision {}", write->Value(), sent.revision_min));
  }
  Check(sent, *write);
  listed_[kind] = *write;
}

void HistoryReader::Check(const Sent& sent, const Histories::Write& write) {
  if (!histories_.Survives(write, sent.oldest)) {
    Fail(sent, fmt::format("returns {} in history {}", write.Value(), sent.oldest));
  }
  if (!histories_.Permits(write, sent.login)) {
    Fail(sent, fmt::format("shows {} to {}", write.Value(),
                           sent.login ? fmt::format("a token of history {}", *sent.login)
                                      : "an anonymous client"));
  }
  served_ = std::max(served_, write.author);
  ++succeeded_;
}

void HistoryReader::Fail(const Sent& sent, std::string_view what) {
  if (!violations_.empty()) return;
  const std::string& node = world_.endpoints()[static_cast<std::size_t>(endpoint_)].name;
  const double seconds = static_cast<double>(world_.TrueNow()) / kSecond;
  violations_.push_back({"H1", fmt::format("{:.6f}: {} at {} {}", seconds, sent.what, node, what)});
}

std::string HistoryReader::Behind(Revision revision) const {
  for (std::size_t kind = 0; kind < kKinds; ++kind) {
    const Histories::Write& last = listed_[kind];
    if (last.author == histories_.newest() && last.revision >= revision) continue;
    return fmt::format("{} last returned {}; the last error was {}", kListNames[kind], last.Value(),
                       last_error_.ToString());
  }
  for (const Watcher& watcher : watchers_) {
    if (std::string why = watcher.Behind(revision); !why.empty()) return why;
  }
  return "";
}

}  // namespace coppice::sim
