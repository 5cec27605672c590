#pragma once

#include "client/ctl/command.h"

namespace coppice::ctl {

void AddTopCommand(Commands& out);

}  // namespace coppice::ctl
