#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "client/ctl/history/plan.h"
#include "client/ctl/history/span_flags.h"
#include "client/ctl/history/times.h"
#include "client/ctl/text.h"

namespace coppice::ctl {
namespace {

constexpr std::size_t kDiffBatchKeys = 5000;
constexpr std::size_t kDiffHeldBytes = 8U << 20;

class DiffCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    span_.Add(flags);
    flags.Int("rev", &from_, "the revision to compare from");
    flags.Int("to-rev", &to_, "the revision to compare to (default: the current one)");
    AddTimeFlag(flags, "as-of", &from_time_, "instead of --rev, the time to compare from");
    AddTimeFlag(flags, "to-time", &to_time_, "instead of --to-rev, the time to compare to");
    flags.Bool("keys-only", &keys_only_, "do not print values");
  }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (Outcome failed = ResolveTimes(context.session)) return failed;
    if (from_ < 1 || to_ < 0) return BadArgs("diff needs --rev, and revisions must be positive");
    KeySpan span;
    if (Outcome failed = span_.Build(arguments, span)) return failed;
    if (Outcome failed = RequireSimpleOrJson(context.options)) return failed;
    HistoryReader reader(context, span);
    if (Outcome failed = reader.Refresh()) return failed;
    if (to_ == 0) to_ = reader.current();
    if (Outcome failed = reader.RequireReadable(from_)) return failed;
    if (Outcome failed = reader.RequireReadable(to_)) return failed;
    std::vector<std::string> keys;
    const auto collect = [&](const std::string& key, bool /*deleted*/) -> Outcome {
      keys.push_back(key);
      if (keys.size() < kDiffBatchKeys) return {};
      return PrintKeys(reader, std::exchange(keys, {}), context.options);
    };
    if (Outcome failed = reader.Compare(span, from_, to_, collect)) return failed;
    if (Outcome failed = PrintKeys(reader, keys, context.options)) return failed;
    if (span.end.empty() && !printed_) {
      fmt::print(stderr,
                 "The single key {} did not change from revision {} to {}. For the keys that begin "
                 "with it, add --prefix.\n",
                 ShownBytes(span.key, context.options.hex), from_, to_);
    }
    return {};
  }

 private:
  Outcome ResolveTimes(Session& session) {
    if (from_ != 0 && !from_time_.empty()) return BadArgs("give either --rev or --as-of");
    if (to_ != 0 && !to_time_.empty()) return BadArgs("give either --to-rev or --to-time");
    if (!from_time_.empty()) {
      if (Outcome failed = FindRevisionAt(session, from_time_, from_)) return failed;
    }
    return to_time_.empty() ? Outcome() : FindRevisionAt(session, to_time_, to_);
  }

  Outcome PrintKeys(HistoryReader& reader, const std::vector<std::string>& names,
                    const Options& options) {
    const std::vector<std::string_view> keys(names.begin(), names.end());
    std::vector<std::optional<mvccpb::KeyValue>> held;  // old versions that await the new ones
    std::size_t held_bytes = 0;
    const auto print = [&](std::size_t index, const mvccpb::KeyValue* after) {
      const std::optional<mvccpb::KeyValue>& before = held[index];
      Print(before ? &*before : nullptr, after, options);
      return Outcome();
    };
    return reader.Lookup(keys, from_, [&](std::size_t index, const mvccpb::KeyValue* before) {
      held.emplace_back();
      if (before != nullptr) held_bytes += held.back().emplace(*before).value().size();
      if (held_bytes < kDiffHeldBytes && index + 1 < keys.size()) return Outcome();
      Outcome failed =
          reader.Lookup(std::span(keys).first(index + 1).last(held.size()), to_, print);
      held.clear();
      held_bytes = 0;
      return failed;
    });
  }

  void Print(const mvccpb::KeyValue* before, const mvccpb::KeyValue* after,
             const Options& options) {
    if (before != nullptr && after != nullptr && before->value() == after->value() &&
        before->lease() == after->lease()) {
      return;
    }
    printed_ = true;
    nlohmann::ordered_json json;
    for (const mvccpb::KeyValue* pair : {before, after}) {
      if (pair == nullptr) continue;
      if (options.write_out == "json") {
        json["key"] = Base64(pair->key());
        nlohmann::ordered_json& side = json[pair == before ? "before" : "after"];
        side["mod_revision"] = pair->mod_revision();
        side["lease"] = pair->lease();
        if (!keys_only_) side["value"] = Base64(pair->value());
        continue;
      }
      fmt::print("{} {}", pair == before ? '-' : '+', ShownBytes(pair->key(), options.hex));
      if (!keys_only_) fmt::print(" {}", ShownBytes(pair->value(), options.hex));
      if (pair->lease() != 0) fmt::print(" (lease {:016x})", pair->lease());
      fmt::print("\n");
    }
    if (!json.is_null()) fmt::print("{}\n", json.dump());
  }

  SpanFlags span_;
  std::int64_t from_ = 0;
  std::int64_t to_ = 0;
  std::string from_time_;
  std::string to_time_;
  bool keys_only_ = false;
  bool printed_ = false;
};

}  // namespace

void AddDiffCommand(Commands& out) {
  AddCommand<DiffCommand>(out, {"diff", "[key] [range_end] --rev <revision>",
                                "Shows how keys differ from an earlier revision"});
}

}  // namespace coppice::ctl
