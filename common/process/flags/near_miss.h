#pragma once

#include <span>
#include <string>
#include <string_view>

// Finds the name that a misspelt setting was meant to have. Thread: any.
namespace coppice::process {

// Returns the closest of `names`, or "" if none is close. Case and punctuation do not count. A name
// of up to nine letters may have one letter added, dropped, changed or swapped with the next, and a
// longer name two.
std::string_view FindNearMiss(std::string_view given, std::span<const std::string> names);

// Whether `given` is `name` with one word replaced by a similar word that has a meaning of its own,
// as --client-ca-file is for --client-crl-file. Such a name is more likely another program's.
bool DiffersByARealWord(std::string_view given, std::string_view name);

// Whether `given` has two or more words, and is `name` with words left out or with one added, as
// --trusted-ca and --client-trusted-ca-file are for --trusted-ca-file.
bool HasTheWordsOf(std::string_view given, std::string_view name);

}  // namespace coppice::process
