#pragma once

#include <cstddef>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/shared_bytes.h"

namespace coppice::rpc {

// Insertions are large pieces of replies that belong between the bytes of a send buffer. The kernel
// takes them from where they are, which saves a copy. Thread: its loop's.
class Insertions {
 public:
  bool empty() const { return pieces_.empty(); }
  std::size_t bytes() const { return bytes_; }

  // `piece` precedes the byte at `offset` in the buffer. Offsets do not fall.
  void Add(std::size_t offset, SharedBytes piece) {
    bytes_ += piece.size();
    pieces_.push_back({offset, std::move(piece)});
  }

  // Returns the buffer's bytes and the pieces in order. Valid until this or the buffer changes.
  std::vector<std::string_view> Merge(std::string_view buffer) const {
    std::vector<std::string_view> merged;
    merged.reserve(2 * pieces_.size() + 1);
    std::size_t taken = 0;
    for (const Piece& piece : pieces_) {
      merged.push_back(buffer.substr(taken, piece.offset - taken));
      merged.push_back(piece.bytes.view());
      taken = piece.offset;
    }
    merged.push_back(buffer.substr(taken));
    return merged;
  }

 private:
  struct Piece {
    std::size_t offset;
    SharedBytes bytes;
  };

  std::vector<Piece> pieces_;
  std::size_t bytes_ = 0;
};

}  // namespace coppice::rpc
