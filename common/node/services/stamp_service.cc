#include "common/node/services/stamp_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/stamp_author.h"
#include "common/api/wire/parse.h"
#include "common/base/coding.h"
#include "common/base/version.h"
#include "common/mvcc/stamps/stamp_reader.h"
#include "common/node/services/response.h"
#include "coppice.pb.h"

namespace coppice::node {
namespace {

constexpr int kStampedChangesMax = 1000;
constexpr Micros kFutureWaitMax = kSecond;  // covers a client's clock that is slightly ahead

// ThenReplier discards a successful step's response and runs the next step, which replies.
class ThenReplier final : public api::ForwardingReplier {
 public:
  using Next = std::function<void(std::unique_ptr<api::Replier>, const api::Served&)>;
  ThenReplier(std::unique_ptr<api::Replier> replier, Next next)
      : ForwardingReplier(std::move(replier)), next_(std::move(next)) {}

  void OnShared(const SharedBytes& /*response*/) override {}
  void Ok(std::span<const std::string_view> /*pieces*/, const api::Served& served) override {
    next_(std::move(replier_), served);
  }

 private:
  const Next next_;
};

api::Request AsLinearizable(api::Request request) {
  request.consistency.mode = ReadMode::kLinearizable;
  request.consistency.max_staleness.reset();
  request.own = {};
  return request;
}

Status WhyNoRevision(const mvcc::TimePosition& position) {
  if (position.kind == mvcc::TimePosition::Kind::kCompacted) {
    return api::ToStatus(mvcc::Error::kCompacted);
  }
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "coppice: the revision at that time is unknown: " + mvcc::WhyUnknown(position));
}

// Parsing a message of empty fields would take many times its size.
Status CheckFieldCount(std::string_view request) {
  int fields = 0;
  WireReader reader(request);
  for (WireField field; reader.Next(field) && fields <= kStampedChangesMax;) ++fields;
  if (reader.failed()) return api::Malformed("coppice.StampsRequest");
  if (fields <= kStampedChangesMax) return OkStatus();
  return MakeStatus(StatusCode::kInvalidArgument,
                    fmt::format("coppice: ask for at most {} stamps at once", kStampedChangesMax));
}

// StampLookup is one call of Stamps.
struct StampLookup {
  coppice::StampsRequest request;
  coppice::StampsResponse response;

  Status Run(const mvcc::ReadView& view, mvcc::Effort& effort) {
    COPPICE_ASSIGN_OR_RETURN(mvcc::StampReader reader, mvcc::StampReader::Open(view));
    response.clear_stamps();
    for (const coppice::StampsRequest::Change& change : request.changes()) {
      if (!effort.MayReadRow()) break;
      coppice::Stamp& out = *response.add_stamps();
      out.set_revision(change.revision());
      out.set_compacted(change.revision() < view.compact_revision);
      if (out.compacted() || !mvcc::ChangedAt(view, change.key(), change.revision())) continue;
      COPPICE_ASSIGN_OR_RETURN(const mvcc::Stamp stamp, reader.From(change.revision()));
      if (stamp.revision != change.revision()) continue;
      out.set_time_us(stamp.time);
      out.set_clamped(stamp.clamped);
      if (!response.authors_hidden()) api::SetAuthor(stamp.source, stamp.user, out);
    }
    return OkStatus();
  }

  mvcc::Error Permit(const auth::Access& access) {
    response.set_authors_hidden(access.CheckRoot() != mvcc::Error::kNone);
    for (const coppice::StampsRequest::Change& change : request.changes()) {
      const auto key = mvcc::KeyRange::FromWire(change.key(), "");
      const mvcc::Error error = access.CheckRange(auth::Right::kRead, key);
      if (error != mvcc::Error::kNone) return error;
    }
    return mvcc::Error::kNone;
  }
};

}  // namespace

// Search is one call of RevisionAt.
struct StampService::Search {
  api::Request request;
  coppice::RevisionAtRequest parsed;
  StatusOr<mvcc::TimePosition> position;
  mvcc::StampTime newest;
  std::optional<mvcc::StampTime> before_write;  // `newest`, if this call has written an entry
};

void StampService::Register(MethodTable& table) {
  table.Add<&StampService::RevisionAt>(api::Method::kRevisionAt, *this);
  table.Add<&StampService::Stamps>(api::Method::kStamps, *this);
}

void StampService::RevisionAt(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  const auto search = std::make_shared<Search>();
  search->request = AsLinearizable(request);
  if (const Status status = api::ParseMessage(request.bytes, search->parsed); !status.ok()) {
    return replier->Fail(status);
  }
  if (search->parsed.time_us() <= 0 || search->parsed.time_us() > mvcc::kStampTimeMax) {
    return replier->Fail(MakeStatus(StatusCode::kInvalidArgument,
                                    "coppice: the time must be in the years 1970 to 9999"));
  }
  Locate(search, std::move(replier));
}

void StampService::Locate(const SearchPtr& search, std::unique_ptr<api::Replier> replier) {
  Survey survey = [search](const mvcc::ReadView& view, const api::ResponseHeader& /*header*/,
                           mvcc::Effort& /*effort*/, std::string& /*out*/) {
    StatusOr<mvcc::StampReader> reader = mvcc::StampReader::Open(view);
    search->position = reader.ok() ? reader->Locate(search->parsed.time_us()) : reader.status();
    if (reader.ok()) search->newest = reader->newest();
    return mvcc::Error::kNone;
  };
  Question fresh = [this, search, survey = std::move(survey)](const mvcc::ReadView& /*view*/,
                                                              std::unique_ptr<api::Replier> to,
                                                              const api::Served& served) {
    auto next = [this, search, served](std::unique_ptr<api::Replier> last, const api::Served&) {
      Located(search, std::move(last), served);
    };
    state_.Survey(search->request, survey, std::make_unique<ThenReplier>(std::move(to), next));
  };
  state_.Read(search->request, std::move(fresh), std::move(replier));
}

void StampService::Located(const SearchPtr& search, std::unique_ptr<api::Replier> replier,
                           const api::Served& served) {
  if (!search->position.ok()) return replier->Fail(search->position.status());
  const mvcc::TimePosition& position = *search->position;
  if (position.kind == mvcc::TimePosition::Kind::kFinal || search->parsed.lower_bound()) {
    coppice::RevisionAtResponse response;
    response.set_revision(position.revision);
    return Reply(*replier, response, served);
  }
  if (position.kind != mvcc::TimePosition::Kind::kOpen) {
    return replier->Fail(WhyNoRevision(position));
  }
  AwaitLaterTime(search, std::move(replier));
}

// The answer is final once the log has a later time. An empty transaction puts one there.
void StampService::AwaitLaterTime(const SearchPtr& search, std::unique_ptr<api::Replier> replier) {
  if (state_.facts()->attached) {
    return replier->Fail(MakeStatus(StatusCode::kFailedPrecondition,
                                    "coppice: the writes of an attached etcd have no stamps"));
  }
  if (!state_.facts()->is_leader) return state_.Forward(search->request, std::move(replier));
  const Micros time = search->parsed.time_us();
  if (!search->before_write) {
    // This estimate only saves writes. The stamp decides.
    const Micros early_by = time - WallClock() - voters_ahead_by_;
    if (host_ != nullptr && early_by >= 0 && early_by <= kFutureWaitMax) {
      return state_.Park(search->request, std::move(replier));
    }
    search->before_write = search->newest;
    auto again = [this, search](std::unique_ptr<api::Replier> to, const api::Served&) {
      Locate(search, std::move(to));
    };
    const EncodeResult nothing = [](const api::ResponseHeader&, const mvcc::CommandResult&,
                                    std::string&) {};
    return state_.Write(search->request, mvcc::TxnOp(), nothing,
                        std::make_unique<ThenReplier>(std::move(replier), again));
  }
  if (search->newest != *search->before_write) {
    voters_ahead_by_ = search->newest.clock() - WallClock();
    if (time - search->newest.clock() <= kFutureWaitMax) {
      return state_.Park(search->request, std::move(replier));
    }
  }
  replier->Fail(MakeStatus(StatusCode::kOutOfRange,
                           "coppice: that time is in the future, or the leader cannot stamp writes "
                           "because it knows no other voter's clock"));
}

Micros StampService::WallClock() const {
  return host_ == nullptr ? 0 : host_->clock().UnixMicros();
}

void StampService::Stamps(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  const auto lookup = std::make_shared<StampLookup>();
  Status status = CheckFieldCount(request.bytes);
  if (status.ok()) status = api::ParseMessage(request.bytes, lookup->request);
  if (!status.ok()) return replier->Fail(status);
  Question fresh = [this, request, lookup](const mvcc::ReadView& view,
                                           std::unique_ptr<api::Replier> to,
                                           const api::Served& /*served*/) {
    const mvcc::Error refusal = lookup->Permit(state_.AccessOf(view, request));
    if (refusal != mvcc::Error::kNone) return state_.Refuse(refusal, request, *to);
    const auto future = [&view](const auto& change) { return change.revision() > view.revision; };
    if (std::ranges::any_of(lookup->request.changes(), future)) {
      return to->Fail(api::ToStatus(mvcc::Error::kFutureRevision));
    }
    Survey survey = [lookup](const mvcc::ReadView& pinned, const api::ResponseHeader& /*header*/,
                             mvcc::Effort& effort, std::string& out) {
      if (!lookup->Run(pinned, effort).ok()) return mvcc::Error::kUnreadable;
      lookup->response.AppendToString(&out);
      return mvcc::Error::kNone;
    };
    state_.Survey(request, std::move(survey), std::move(to));
  };
  state_.Read(AsLinearizable(request), std::move(fresh), std::move(replier));
}

}  // namespace coppice::node
