#pragma once

// The output of `coppicectl top`. Pure.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "coppice.pb.h"

namespace coppice::ctl {

// kAny puts the leader of each measure first, and otherwise orders by the sum of a row's shares.
enum class TopSort : std::uint8_t { kRequests, kBytes, kTime, kEvents, kAny };

std::optional<TopSort> ParseTopSort(std::string_view name);

struct ScreenSize {
  std::size_t columns = 80;
  std::size_t lines = 24;
};

struct TopView {
  TopSort sort = TopSort::kAny;
  bool connections = false;
  bool hex = false;                    // for prefixes
  std::size_t limit = 0;               // rows in each list; 0: as many as fit
  std::optional<ScreenSize> screen{};  // none in a pipe
  std::string error{};                 // why the figures are old; empty if they are not
};

// Applies a key that changes the sort or the first list, and ignores any other.
void ApplyTopKey(char key, TopView& view);

// Lines that each end with '\n', and fit view.screen.
std::string TopText(const coppice::TopResponse& reply, const TopView& view);
// All lists in one bordered table, whatever view.screen is.
std::string TopTable(const coppice::TopResponse& reply, const TopView& view);
std::string TopJson(const coppice::TopResponse& reply, const TopView& view);

// Shortens printable text to `columns`, marks the cut, and splits no character or escape.
std::string CutToColumns(std::string_view text, std::size_t columns);

}  // namespace coppice::ctl
