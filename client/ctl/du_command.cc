#include "client/ctl/du_command.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "client/ctl/text.h"
#include "common/base/printable.h"

namespace coppice::ctl {
namespace {

constexpr std::int64_t kDuDepthMax = 1000;
constexpr std::int64_t kDuLimitMax = 10'000;

nlohmann::ordered_json DuJson(const coppice::KeyUsage& usage) {
  nlohmann::ordered_json out;
  if (!usage.prefix().empty()) out["prefix"] = Base64(usage.prefix());
  out["keys"] = usage.keys();
  out["bytes"] = usage.bytes();
  out["history_versions"] = usage.history_versions();
  out["history_bytes"] = usage.history_bytes();
  return out;
}

nlohmann::ordered_json DuJson(const coppice::KeyUsageResponse& reply) {
  nlohmann::ordered_json out;
  out["revision"] = reply.revision();
  out["compact_revision"] = reply.compact_revision();
  out["groups"] = nlohmann::ordered_json::array();
  for (const auto& group : reply.groups()) out["groups"].push_back(DuJson(group));
  out["rest"] = DuJson(reply.rest());
  out["rest_groups"] = reply.rest_groups();
  out["total"] = DuJson(reply.total());
  return out;
}

std::vector<std::vector<std::string>> DuRows(const coppice::KeyUsageResponse& reply, bool hex) {
  std::vector<std::vector<std::string>> rows;
  const auto add = [&rows](const coppice::KeyUsage& usage, std::string name) {
    rows.push_back({HumanBytes(static_cast<std::uint64_t>(usage.bytes())),
                    std::to_string(usage.keys()),
                    HumanBytes(static_cast<std::uint64_t>(usage.history_bytes())),
                    std::to_string(usage.history_versions()), std::move(name)});
  };
  for (const auto& group : reply.groups()) {
    add(group, hex ? HexEscape(group.prefix()) : Printable(group.prefix()));
  }
  if (reply.rest_groups() > 0) add(reply.rest(), fmt::format("({} more)", reply.rest_groups()));
  add(reply.total(), "(total)");
  return rows;
}

void PrintDu(const coppice::KeyUsageResponse& reply, const Options& options) {
  if (options.write_out == "json") return fmt::print("{}\n", DuJson(reply).dump());
  const auto table = options.write_out == "table" ? BorderedTable : PlainTable;
  fmt::print("{}", table({"size", "keys", "est history", "old versions", "prefix"},
                         DuRows(reply, options.hex)));
}

class DuCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Int("depth", &depth_,
              "group keys up to this many separators after the prefix (default 1)");
    flags.Text("separator", &separator_, "the byte that separates the parts of a key (default /)");
    flags.Int("limit", &limit_, "show this many groups, and sum the others (default 20)");
    flags.Text("sort", &sort_,
               "bytes: by current size; history: by old versions' size (default bytes)");
    flags.Suggest({"bytes", "history"});
  }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.size() > 1) return BadArgs("du takes at most one argument, the prefix");
    if (Outcome failed = CheckFlags(context.options.write_out)) return failed;
    coppice::KeyUsageRequest request;
    if (!arguments.empty()) request.set_prefix(arguments[0]);
    request.set_depth(static_cast<std::uint32_t>(depth_));
    request.set_separator(separator_);
    request.set_limit(static_cast<std::uint32_t>(limit_));
    request.set_by_history(sort_ == "history");

    coppice::KeyUsageResponse reply;
    bool unimplemented = false;
    Outcome failed = context.session.Call(Kind::kRead, reply, Unary(&AdminStub::KeyUsage, request),
                                          unimplemented);
    if (failed && unimplemented) {
      return Error("the server does not support du; it needs Coppice");
    }
    if (!failed) PrintDu(reply, context.options);
    return failed;
  }

 private:
  Outcome CheckFlags(const std::string& format) const {
    if (depth_ < 1 || depth_ > kDuDepthMax) {
      return BadArgs(fmt::format("--depth must be between 1 and {}", kDuDepthMax));
    }
    if (limit_ < 1 || limit_ > kDuLimitMax) {
      return BadArgs(fmt::format("--limit must be between 1 and {}", kDuLimitMax));
    }
    if (separator_.size() != 1) return BadArgs("--separator must be one byte");
    if (sort_ != "bytes" && sort_ != "history") return BadArgs("--sort must be bytes or history");
    if (format != "simple" && format != "table" && format != "json") {
      return BadFeature(format + " not supported as output format");
    }
    return {};
  }

  std::int64_t depth_ = 1;
  std::string separator_ = "/";
  std::int64_t limit_ = 20;
  std::string sort_ = "bytes";
};

}  // namespace

void AddDuCommand(Commands& out) {
  AddCommand<DuCommand>(
      out,
      {"du", "[prefix]", "Shows which key prefixes take the most space and make the most history"});
}

}  // namespace coppice::ctl
