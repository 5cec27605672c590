#pragma once

#include <span>
#include <string>
#include <string_view>

namespace coppice::api {

// These functions say whether a request only reads, and each of its ranges and comparisons lies
// within one of the prefixes. In doubt they say no. Both accept any bytes. Thread: any.
bool RangeIsWithin(std::string_view range_request, std::span<const std::string> prefixes);
bool TxnIsWithin(std::string_view txn_request, std::span<const std::string> prefixes);

}  // namespace coppice::api
