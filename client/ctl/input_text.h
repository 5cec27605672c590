#pragma once

#include <string>
#include <string_view>

#include "client/ctl/exit.h"

// These functions deal with the stray characters (common/base/stray_text.h) in what a user gives
// to coppicectl. Warnings go to stderr, and never quote the text, which may be a secret.
namespace coppice::ctl {

// Applies DecodeText to a line of standard input, and warns if that drops a BOM.
Outcome DropBom(std::string& line);

// For text that keeps its bytes. `what` is the subject of the warning, such as "the password".
void WarnOfStrayCharacters(std::string_view what, std::string_view text);
// Likewise for text in which spaces and quotes are usual: warns only of a BOM or a final CR.
void WarnOfBomOrCr(std::string_view what, std::string_view text);

}  // namespace coppice::ctl
