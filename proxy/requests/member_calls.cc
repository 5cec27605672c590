#include "proxy/requests/member_calls.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/hash_request.h"
#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::proxy {
namespace {

constexpr Micros kCatchUpMax = 10 * kSecond;

struct VoterAnswer {
  Status status;
  std::string bytes{};
  api::Served served{};
};
using OnVoterAnswer = std::function<void(const VoterAnswer&)>;

Status BadVoterAnswer() {
  return MakeStatus(StatusCode::kInternal, "coppice-proxy: a voter sent a malformed response");
}

std::string VoterLabel(std::string_view name, NodeId id) {
  return fmt::format("{} ({:x})", name, id.value());
}

// VoterReplier receives the answer to one of the requests made on behalf of `client`.
class VoterReplier final : public api::Replier {
 public:
  VoterReplier(const api::Replier& client, OnVoterAnswer then)
      : client_(client), then_(std::move(then)) {}

  bool IsAwaited() const override { return client_.IsAwaited(); }
  void Ok(std::span<const std::string_view> pieces, const api::Served& served) override {
    VoterAnswer answer{OkStatus(), {}, served};
    for (const std::string_view piece : pieces) answer.bytes += piece;
    then_(answer);
  }
  void Fail(const Status& status) override { then_({status}); }
  void FailNotProposed(const Status& status) override { Fail(status); }
  // ProxyNode gathers a large member list, and the other responses are small.
  void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {
    Fail(BadVoterAnswer());
  }

 private:
  const api::Replier& client_;
  const OnVoterAnswer then_;
};

// MemberCall serves one client request. Its outstanding requests own it. It does not use `voters_`
// after a failure, which may come from the proxy's destructor.
class MemberCall final : public std::enable_shared_from_this<MemberCall> {
 public:
  MemberCall(Voters& voters, const api::Request& request, std::unique_ptr<api::Replier> client)
      : voters_(voters), request_(request), client_(std::move(client)) {
    request_.CopyTo(memory_);
  }

  void Start() {
    switch (request_.method) {
      case api::Method::kStatus:
        return AskLeader(request_, &MemberCall::OnStatus);
      case api::Method::kDefragment:
        return ListVoters();
      case api::Method::kHash:  // its own response lacks the revisions that a comparison needs
        return AskLeader(RequestFor(api::Method::kHashKv), &MemberCall::OnHash);
      default:
        return AskLeader(request_, &MemberCall::OnHash);
    }
  }

 private:
  bool defragments() const { return request_.method == api::Method::kDefragment; }

  api::Request RequestFor(api::Method method, std::string_view bytes = {}) const {
    api::Request request = request_;
    request.method = method;
    request.bytes = bytes;
    request.consistency = {};
    request.consistency.require_leader = request_.consistency.require_leader;
    return request;
  }

  void Ask(NodeId voter, const api::Request& request, OnVoterAnswer then) {
    auto owner = [self = shared_from_this(), then = std::move(then)](const VoterAnswer& answer) {
      then(answer);
    };
    voters_.Send(voter, request, std::make_unique<VoterReplier>(*client_, std::move(owner)));
  }

  void AskLeader(const api::Request& request, void (MemberCall::*then)(const VoterAnswer&)) {
    Ask(NodeId(), request, [this, then](const VoterAnswer& answer) {
      if (!answer.status.ok()) return client_->Fail(answer.status);
      if (served_.by == NodeId()) served_.by = answer.served.by;
      (this->*then)(answer);
    });
  }

  void Succeed(std::string_view response) { client_->Ok({&response, 1}, served_); }

  void OnStatus(const VoterAnswer& answer) {
    std::string response = answer.bytes;
    // TermFloor may have raised the header's term.
    etcdserverpb::StatusResponse status;
    if (status.ParseFromString(response) && status.raftterm() < status.header().raft_term()) {
      status.set_raftterm(status.header().raft_term());
      response = status.SerializeAsString();
    }
    for (const replica::Registration* voter : voters_.Unreachable()) {
      PutBytesField(response, etcdserverpb::StatusResponse::kErrorsFieldNumber,
                    fmt::format("coppice-proxy: member {} is unreachable",
                                VoterLabel(voter->name, voter->id)));
    }
    Succeed(response);
  }

  void OnHash(const VoterAnswer& answer) {
    if (!hash_.ParseFromString(answer.bytes)) return client_->Fail(BadVoterAnswer());
    ListVoters();
  }

  // The registry will not do: it forgets a voter that has been down for long.
  void ListVoters() {
    api::Request list = RequestFor(api::Method::kMemberList);
    list.consistency.mode = ReadMode::kSerializable;
    AskLeader(list, &MemberCall::OnVoters);
  }

  void OnVoters(const VoterAnswer& answer) {
    etcdserverpb::MemberListResponse list;
    if (!list.ParseFromString(answer.bytes)) return client_->Fail(BadVoterAnswer());
    for (const etcdserverpb::Member& member : list.members()) {
      const NodeId id(member.id());
      // The proxy does not stand for Raft learners, or for members that have never started.
      if (member.islearner() || member.name().empty()) continue;
      if (!defragments() && id == served_.by) continue;
      ++asked_;
      AskVoter(id, VoterLabel(member.name(), id));
    }
    if (asked_ == 0) Finish();
  }

  // After a linearizable read the voter has applied the compaction that preceded a Defragment, or
  // the revision that is to be hashed.
  void AskVoter(NodeId id, const std::string& label) {
    api::Request barrier = RequestFor(api::Method::kMemberList);
    const Time now = voters_.Now();
    barrier.deadline = now + std::min(kCatchUpMax, (request_.deadline - now) / 2);
    Ask(id, barrier, [this, id, label](const VoterAnswer& caught_up) {
      const OnVoterAnswer record = [this, label](const VoterAnswer& answer) {
        answers_[label] = answer;
        if (answers_.size() == asked_) Finish();
      };
      if (!caught_up.status.ok()) return record(caught_up);
      if (defragments()) return Ask(id, request_, record);
      // A remembered hash would be of the compact revision before.
      const bool rehash = hash_.hash_revision() == hash_.compact_revision();
      const std::string bytes = api::EncodeHashKvRequest(hash_.hash_revision(), rehash);
      Ask(id, RequestFor(api::Method::kHashKv, bytes), record);
    });
  }

  void Finish() { defragments() ? FinishDefragment() : FinishHash(); }

  void FinishDefragment() {
    std::vector<std::string> failed;
    for (const auto& [label, answer] : answers_) {
      if (api::IsAuthRefusal(answer.status)) return client_->Fail(answer.status);
      if (!answer.status.ok())
        failed.push_back(fmt::format("{}: {}", label, MessageOf(answer.status)));
    }
    if (failed.empty()) return Succeed({});
    FailInPart("defragmented", asked_, failed, "defragment");
  }

  // Not Unavailable: etcd's client would retry until its deadline, and report only that.
  void FailInPart(std::string_view done, std::size_t voters, const std::vector<std::string>& failed,
                  std::string_view verb) {
    client_->Fail(MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("coppice-proxy: {} {} of {} voters; {}. Retry, or {} the rest at their own "
                    "client URLs",
                    done, voters - failed.size(), voters, fmt::join(failed, "; "), verb)));
  }

  void FinishHash() {
    std::vector<std::string> different;
    std::vector<std::string> missing;
    for (const auto& [label, answer] : answers_) {
      if (api::IsAuthRefusal(answer.status)) return client_->Fail(answer.status);
      etcdserverpb::HashKVResponse other;
      if (!answer.status.ok() || !other.ParseFromString(answer.bytes) ||
          other.compact_revision() != hash_.compact_revision()) {
        missing.push_back(fmt::format(
            "{}: {}", label,
            answer.status.ok() ? "its compact revision differs" : MessageOf(answer.status)));
      } else if (other.hash() != hash_.hash()) {
        different.push_back(fmt::format("{} has {}", label, other.hash()));
      }
    }
    if (!different.empty()) {
      return client_->Fail(MakeStatus(
          StatusCode::kDataLoss,
          fmt::format(
              "coppice-proxy: the voters' hashes differ at revision {}: member {:x} has {}, "
              "{}. Replace the member that differs from the majority",
              hash_.hash_revision(), served_.by.value(), hash_.hash(),
              fmt::join(different, ", "))));
    }
    if (!missing.empty()) return FailInPart("compared the hashes of", asked_ + 1, missing, "hash");
    if (request_.method == api::Method::kHashKv) return Succeed(hash_.SerializeAsString());
    etcdserverpb::HashResponse response;
    *response.mutable_header() = hash_.header();
    response.set_hash(hash_.hash());
    Succeed(response.SerializeAsString());
  }

  Voters& voters_;
  api::Request request_;  // its views point into memory_
  std::string memory_;
  const std::unique_ptr<api::Replier> client_;
  api::Served served_;                 // by the leader
  etcdserverpb::HashKVResponse hash_;  // the leader's
  std::size_t asked_ = 0;
  std::map<std::string, VoterAnswer> answers_;  // by VoterLabel
};

}  // namespace

void ServeMemberCall(Voters& voters, const api::Request& request,
                     std::unique_ptr<api::Replier> replier) {
  std::make_shared<MemberCall>(voters, request, std::move(replier))->Start();
}

}  // namespace coppice::proxy
