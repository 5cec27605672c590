#pragma once

#include <string>

#include "client/ctl/exit.h"
#include "coppice.pb.h"

// What the attach commands say about a status. Control characters from the server are escaped.
namespace coppice::ctl {

// "following"; the number of a mode that this release does not know.
std::string AttachModeName(const coppice::AttachStatusResponse& status);
// Lines of the form "Name: value", followed by DirectUseText.
std::string AttachStatusText(const coppice::AttachStatusResponse& status);
// A line for each surveyed member of etcd; empty without a survey.
std::string DirectUseText(const coppice::AttachStatusResponse& status);

// Whether a cutover has yet to complete or fail. A new leader resumes one in mode fencing.
bool CutoverPending(const coppice::AttachStatusResponse& status);
// Fails unless the mode is following.
Outcome CheckCutoverCanStart(const coppice::AttachStatusResponse& status);
// Fails if the survey found watchers or requests at etcd. A member without figures passes.
Outcome CheckNoDirectUse(const coppice::AttachStatusResponse& status);
// Whether the survey has figures for every member of etcd.
bool SurveyIsComplete(const coppice::AttachStatusResponse& status);
// Given the status after a cutover has ended, fails unless it completed.
Outcome CheckCutoverCompleted(const coppice::AttachStatusResponse& status);
// The write pause, if it is known, and what the operator has to do next.
std::string AfterCutoverText(const coppice::AttachStatusResponse& status);

}  // namespace coppice::ctl
