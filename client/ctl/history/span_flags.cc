#include "client/ctl/history/span_flags.h"

#include "client/ctl/requests.h"

namespace coppice::ctl {

void SpanFlags::Add(FlagSet& flags) {
  flags.Bool("prefix", &prefix, "all keys that begin with the key");
  flags.Bool("from-key", &from_key, "all keys from the key on");
}

Outcome SpanFlags::Build(const std::vector<std::string>& arguments, KeySpan& span) const {
  span = KeySpan::OfPrefix("");
  if (arguments.empty()) return {};
  if (arguments.size() > 2)
    return BadArgs("too many arguments: give a key and at most a range end");
  etcdserverpb::RangeRequest request;
  const GetFlags get{.prefix = prefix, .from_key = from_key};
  if (Outcome failed = get.Build(arguments, request)) return failed;
  span = {request.key(), request.range_end()};
  return {};
}

Outcome RequireSimpleOrJson(const Options& options) {
  if (options.write_out == "simple" || options.write_out == "json") return {};
  return BadFeature(options.write_out + " not supported as output format");
}

}  // namespace coppice::ctl
