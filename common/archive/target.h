#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "common/archive/object.h"
#include "common/base/status.h"

namespace coppice::archive {

// Target is the place where an archive's objects are. Calls block, possibly for ever. After an
// error, a Put or Delete may still take effect; repeating it does no harm. Unavailable is an error
// that may pass by itself. Any other that is not named below lasts until an operator acts, and
// proves nothing about the objects. Thread: any.
class Target {
 public:
  virtual ~Target() = default;

  // The object appears whole or not at all, and is durable when this returns.
  virtual Status Put(const Name& name, std::string_view bytes) = 0;
  // NotFound if there is no such object, and DataLoss if it exceeds kObjectBytesMax.
  virtual StatusOr<std::string> Get(const Name& name) = 0;
  // Visits the names below `folder` that sort after `after`, in order, until `visit` returns false.
  // `folder` is a FolderOf, and need not exist. Names that are not an archive's are skipped.
  using Visit = std::function<bool(const Name& name)>;
  virtual Status List(const std::string& folder, const std::string& after, const Visit& visit) = 0;
  // It is no error if the object is absent.
  virtual Status Delete(const Name& name) = 0;
  // Makes the running calls, and all later ones, fail soon if it can.
  virtual void Cancel() {}
};

// Whether the error says that an object is missing, corrupt or foreign. Others say nothing about
// the archive's contents.
inline bool IsDamage(const Status& status) {
  return status.code() == StatusCode::kDataLoss;
}
Status Damaged(const Name& name, std::string_view what);

// Object is an object that was read and checked.
struct Object {
  Header header;
  std::string bytes{};
  std::size_t body_offset = 0;
  std::size_t body_size = 0;

  std::string_view body() const { return std::string_view(bytes).substr(body_offset, body_size); }
};
// An error about the object itself names it.
StatusOr<Object> ReadObject(Target& target, const Name& name);

}  // namespace coppice::archive
