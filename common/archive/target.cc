#include "common/archive/target.h"

#include <fmt/format.h>

namespace coppice::archive {

Status Damaged(const Name& name, std::string_view what) {
  return MakeStatus(StatusCode::kDataLoss, fmt::format("object {}: {}", name.ToString(), what));
}

StatusOr<Object> ReadObject(Target& target, const Name& name) {
  StatusOr<std::string> bytes = target.Get(name);
  if (bytes.status().code() == StatusCode::kNotFound) return Damaged(name, "it is missing");
  if (IsDamage(bytes.status())) return Damaged(name, MessageOf(bytes.status()));
  COPPICE_RETURN_IF_ERROR(bytes.status());
  Object object{.header = {}, .bytes = *std::move(bytes)};
  std::string_view body;
  const Status decoded = DecodeObject(object.bytes, object.header, body);
  if (!decoded.ok()) return Annotate(decoded, "object " + name.ToString());
  if (object.header.name != name) {
    return Damaged(name, "it is foreign: it was written as " + object.header.name.ToString());
  }
  object.body_offset = static_cast<std::size_t>(body.data() - object.bytes.data());
  object.body_size = body.size();
  return object;
}

}  // namespace coppice::archive
