#pragma once

#include "client/ctl/command.h"

namespace coppice::ctl {

void AddDuCommand(Commands& out);

}  // namespace coppice::ctl
