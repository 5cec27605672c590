#pragma once

#include <string>
#include <string_view>

#include "common/io/activity.h"

namespace coppice {
class Stamp;
}

// A write's author, as it is logged (common/mvcc_types/stamp_entry.h) and as it is shown. Pure.
namespace coppice::api {

std::string StampSourceOf(const io::Origin& client);
void SetAuthor(std::string_view source, const std::string& user, coppice::Stamp& out);

}  // namespace coppice::api
