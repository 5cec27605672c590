#pragma once

#include <cstddef>
#include <cstdint>
#include <new>
#include <type_traits>

namespace coppice::rpc {

// ConnectionState is memory in a connection that the server's handlers use as they wish, all as the
// same type. It begins as zeros. Thread: the connection's loop's.
class ConnectionState {
 public:
  template <typename T>
  T& As() {
    static_assert(std::is_aggregate_v<T> && std::is_trivially_copyable_v<T>);
    static_assert(sizeof(T) <= sizeof(bytes_) && alignof(T) <= alignof(ConnectionState));
    return *std::launder(reinterpret_cast<T*>(bytes_));
  }

 private:
  alignas(std::uint64_t) std::byte bytes_[40]{};
};

}  // namespace coppice::rpc
