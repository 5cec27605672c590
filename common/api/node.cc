#include "common/api/node.h"

#include <algorithm>

#include "common/api/methods.h"

namespace coppice::api {

void Request::CopyTo(char* memory) {
  char* end = std::copy(bytes.begin(), bytes.end(), memory);
  end = std::copy(principal.token.begin(), principal.token.end(), end);
  std::copy(principal.name.begin(), principal.name.end(), end);
  PointTo(memory);
}

void Request::CopyTo(std::string& memory) {
  memory.clear();
  if (principal.token.empty() && principal.name.empty()) {
    memory.append(bytes);
  } else {
    memory.reserve(viewed_bytes());
    memory.append(bytes).append(principal.token).append(principal.name);
  }
  PointTo(memory.data());
}

void Request::PointTo(const char* copy) {
  bytes = {copy, bytes.size()};
  principal.token = {bytes.data() + bytes.size(), principal.token.size()};
  principal.name = {principal.token.data() + principal.token.size(), principal.name.size()};
}

bool Node::Serves(Method method) const {
  const MethodInfo* const info = FindMethod(method);
  return info != nullptr && info->to_node;
}

}  // namespace coppice::api
