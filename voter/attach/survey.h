#pragma once

#include <cstddef>
#include <functional>
#include <optional>
#include <string_view>
#include <vector>

#include "coppice.pb.h"
#include "voter/attach/session.h"

// Reads etcd's own metrics. Pure.
namespace coppice::attach {

// Returns the sum of the samples of `name` whose labels contain `label`; nothing if it has none.
std::optional<double> SumOfMetric(std::string_view text, std::string_view name,
                                  std::string_view label = {});

// Measures for two seconds what the members serve besides this session.
void SurveyDirectUse(Session& session, const Options& options,
                     std::function<void(std::vector<coppice::EtcdMemberUse>)> done);

}  // namespace coppice::attach
