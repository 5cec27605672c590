#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "report.pb.h"

// The JSON form of a ClusterReport, which follows from proto/report.proto. Pure.
//
// Protobuf's own mapping would make strings of 64-bit numbers, and base64 of text. In this one:
//
//   - Numbers are numbers. Node IDs have more bits than JavaScript's numbers, so the fields id,
//     self, leader, parent and lost are hexadecimal strings, or null for 0.
//   - `bytes` are text, in which invalid UTF-8 becomes U+FFFD. Enum values are in lower case.
//   - Zeros are written. An unset message or optional field is left out, and one in a oneof is
//   null.
//   - A field whose json_name begins with "-" is left out.
namespace coppice::ui {

std::string ReportJson(const ClusterReport& report);

// Empty if `json` is malformed or has no nodes. Unknown fields and enum values are skipped.
std::optional<ClusterReport> ParseReport(std::string_view json);

}  // namespace coppice::ui
