#pragma once

#include "common/io/transport/frame.h"

// The status page's extension of class kRequest (docs/internals/formats.md, "Figures").
namespace coppice::io {

constexpr auto kFiguresRequestFrame = static_cast<FrameType>(100);
constexpr auto kFiguresFrame = static_cast<FrameType>(101);

}  // namespace coppice::io
