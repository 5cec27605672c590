#include <fmt/format.h>

#include <string>
#include <vector>

#include "client/ctl/command.h"
#include "client/ctl/text.h"
#include "common/base/coding.h"
#include "common/process/flags/flag_values.h"

namespace coppice::ctl {
namespace {

Outcome MemberOf(const std::vector<std::string>& arguments, std::uint64_t& id) {
  if (arguments.size() != 1) return BadArgs("member ID is not provided");
  const std::string_view text = process::TrimValue(arguments[0]);
  if (ParseWhole(text, 16, id)) return {};
  return BadArgs(fmt::format("bad member ID arg ({}), expecting ID in Hex", text));
}

template <typename Request>
Outcome AddUrls(const std::string& urls, Request& request) {
  if (urls.empty()) return BadArgs("member peer urls not provided");
  for (const std::string& url : process::SplitListValue(urls)) request.add_peerurls(url);
  return {};
}

// `call` is one of the Cluster stub's methods; `done` what it does, in the past tense.
template <typename Request, typename Reply>
Outcome Change(Context& context, const Request& request, Reply& reply,
               UnaryMethod<ClusterStub, Request, Reply> call, std::string_view done,
               [[maybe_unused]] std::uint64_t id) {
  if (Outcome failed = context.session.Call(Kind::kMutation, reply, Unary(call, request))) {
    return failed;
  }
  const auto sentence = [&](std::uint64_t member) {
    return fmt::format("Member {:16x} {} cluster {:16x}", member, done,
                       reply.header().cluster_id());
  };
  if constexpr (std::is_same_v<Reply, etcdserverpb::MemberAddResponse>) {
    return context.printer.MemberAdded(sentence(reply.member().id()), reply);
  } else {
    return context.printer.MemberChanged(sentence(id), MembersAfter(reply));
  }
}

class MemberAddCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Text("peer-urls", &urls_, "where the other members reach it");
    flags.Bool("learner", &learner_, "it gets a vote once it is promoted");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.empty()) return BadArgs("member name not provided");
    if (arguments.size() > 1) return BadArgs("too many arguments");
    etcdserverpb::MemberAddRequest request;
    if (Outcome failed = AddUrls(urls_, request)) return failed;
    request.set_islearner(learner_);
    etcdserverpb::MemberAddResponse reply;
    if (Outcome failed = Change(context, request, reply, &ClusterStub::MemberAdd,
                                learner_ ? "added as learner to" : "added to", 0)) {
      return failed;
    }
    if (context.options.write_out == "simple") PrintFlags(arguments[0], reply);
    return {};
  }

 private:
  // What the new voter is to be started with.
  void PrintFlags(const std::string& name, const etcdserverpb::MemberAddResponse& reply) const {
    std::string cluster;
    for (const auto& member : reply.members()) {
      const std::string& known = member.id() == reply.member().id() ? name : member.name();
      for (const std::string& url : member.peerurls()) {
        cluster += fmt::format("{}{}={}", cluster.empty() ? "" : ",", known, url);
      }
    }
    fmt::print(
        "\nETCD_NAME=\"{}\"\nETCD_INITIAL_CLUSTER=\"{}\"\n"
        "ETCD_INITIAL_ADVERTISE_PEER_URLS=\"{}\"\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        name, cluster, urls_);
  }

  std::string urls_;
  bool learner_ = false;
};

Outcome RunMemberRemove(Context& context, const std::vector<std::string>& arguments) {
  etcdserverpb::MemberRemoveRequest request;
  std::uint64_t id = 0;
  if (Outcome failed = MemberOf(arguments, id)) return failed;
  request.set_id(id);
  etcdserverpb::MemberRemoveResponse reply;
  return Change(context, request, reply, &ClusterStub::MemberRemove, "removed from", id);
}

class MemberUpdateCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Text("peer-urls", &urls_, "where the other members reach it from now on");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    etcdserverpb::MemberUpdateRequest request;
    std::uint64_t id = 0;
    if (Outcome failed = MemberOf(arguments, id)) return failed;
    if (Outcome failed = AddUrls(urls_, request)) return failed;
    request.set_id(id);
    etcdserverpb::MemberUpdateResponse reply;
    return Change(context, request, reply, &ClusterStub::MemberUpdate, "updated in", id);
  }

 private:
  std::string urls_;
};

Outcome RunMemberPromote(Context& context, const std::vector<std::string>& arguments) {
  etcdserverpb::MemberPromoteRequest request;
  std::uint64_t id = 0;
  if (Outcome failed = MemberOf(arguments, id)) return failed;
  request.set_id(id);
  etcdserverpb::MemberPromoteResponse reply;
  return Change(context, request, reply, &ClusterStub::MemberPromote, "promoted in", id);
}

}  // namespace

void AddMemberCommands(Commands& out) {
  AddCommand<MemberAddCommand>(out, {"member add", "<name> --peer-urls=<url,url>",
                                     "Adds a member; start the voter afterwards"});
  AddCommand(out, {"member remove", "<member id>", "Removes a member; its voter exits"},
             RunMemberRemove);
  AddCommand<MemberUpdateCommand>(
      out, {"member update", "<member id> --peer-urls=<url,url>", "Updates a member's peer URLs"});
  AddCommand(out, {"member promote", "<member id>", "Promotes a Raft learner to a voting member"},
             RunMemberPromote);
}

}  // namespace coppice::ctl
