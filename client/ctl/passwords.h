#pragma once

#include <string>
#include <string_view>

#include "client/credentials.h"
#include "client/ctl/exit.h"

namespace coppice::ctl {

// Passwords come from flags or from standard input. Input is read one line at a time without
// buffering, so whatever follows a password remains for the command. Thread: call these before any
// other thread starts.

// Prints the prompt on standard output and reads a line, without echo if the input is a terminal.
// Surrounding whitespace is dropped, as in etcdctl.
Outcome AskPassword(std::string_view prompt, std::string& password);

// Reads the password to set for `user`: twice with prompts, or else a line with one word.
// An empty password is refused.
Outcome ReadNewPassword(const std::string& user, bool interactive, std::string& password);

// Completes credentials that hold the values of the flags. Without a password or token, it splits
// "name:password", or else prompts.
Outcome CompleteCredentials(std::string_view prompt, client::Credentials& credentials);

}  // namespace coppice::ctl
