#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "client/ctl/catalog.h"
#include "client/ctl/unused_flags.h"

// Each script passes the command line to `coppicectl __complete WORD... :CURRENT` and offers the
// lines that it prints, or file names if there are none. The colon keeps an empty word from being
// dropped.

namespace coppice::ctl {
namespace {

constexpr std::string_view kBashScript = R"script(# bash completion for coppicectl
_coppicectl() {
  local line=${COMP_LINE:0:COMP_POINT} candidate current=
  local -a words
  read -ra words <<<"$line"
  if [[ $line != *[[:space:]] ]]; then
    current=${words[${#words[@]} - 1]}
    words=("${words[@]:0:${#words[@]}-1}")
  fi
  COMPREPLY=()
  while IFS=$'\t' read -r candidate _; do
    # Readline replaces only the text after an equals sign.
    [[ $COMP_WORDBREAKS == *=* ]] && candidate=${candidate#*=}
    COMPREPLY+=("$candidate")
  done < <("${1/#\~\//$HOME/}" __complete "${words[@]:1}" ":$current" 2>/dev/null)
}
complete -o default -F _coppicectl coppicectl
)script";

constexpr std::string_view kZshScript = R"script(#compdef coppicectl
_coppicectl() {
  local -a candidates
  candidates=(${(f)"$(${~words[1]} __complete "${(@Q)words[2,CURRENT-1]}" ":$PREFIX" 2>/dev/null)"})
  if (( $#candidates )); then
    candidates=("${(@)candidates/$'\t'/:}")
    _describe coppicectl candidates
  else
    compset -P '--*='
    _files
  fi
}
if [[ $funcstack[1] == _coppicectl ]]; then
  _coppicectl "$@"
else
  compdef _coppicectl coppicectl
fi
)script";

constexpr std::string_view kFishScript = R"script(# fish completion for coppicectl
function __coppicectl_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l candidates ($words[1] __complete $words[2..] ":$current" 2>/dev/null)
    if set -q candidates[1]
        printf '%s\n' $candidates
    else
        __fish_complete_path "$current"
    end
end
complete -c coppicectl -f -a '(__coppicectl_complete)'
)script";

constexpr std::string_view kPowerShellScript = R"script(# PowerShell completion for coppicectl
Register-ArgumentCompleter -Native -CommandName coppicectl -ScriptBlock {
    param($current, $ast, $cursor)
    $words = @($ast.CommandElements | Where-Object { $_.Extent.EndOffset -lt $cursor } |
        ForEach-Object { $_.Extent.Text })
    $rest = @($words | Select-Object -Skip 1)
    & $words[0] __complete @rest ":$current" 2>$null | ForEach-Object {
        $parts = $_.Split("`t")
        [System.Management.Automation.CompletionResult]::new(
            $parts[0], $parts[0], 'ParameterValue', $parts[-1])
    }
}
)script";

constexpr std::pair<std::string_view, std::string_view> kShellScripts[] = {
    {"bash", kBashScript},
    {"zsh", kZshScript},
    {"fish", kFishScript},
    {"powershell", kPowerShellScript}};

Outcome RunCompletion(Context&, const std::vector<std::string>& arguments) {
  for (const auto& [shell, script] : kShellScripts) {
    if (arguments.size() != 1 || arguments[0] != shell) continue;
    fmt::print("{}", script);
    return {};
  }
  return Error("completion takes one argument: bash, zsh, fish or powershell");
}

std::vector<std::string> CommandCandidates(const Commands& commands, const std::string& path) {
  std::vector<std::string> names = Subcommands(commands, path);
  for (std::string& name : names) {
    const std::string full = path.empty() ? name : fmt::format("{} {}", path, name);
    const auto found = std::find_if(commands.begin(), commands.end(),
                                    [&](const auto& command) { return command->name() == full; });
    name += '\t';
    name += found != commands.end()
                ? (*found)->summary()
                : fmt::format("{}", fmt::join(Subcommands(commands, full), ", "));
  }
  return names;
}

// Flags, or the values of the flag in `current` if it has the form --name=.
std::vector<std::string> FlagCandidates(const FlagSet& flags, const std::string& current) {
  std::vector<std::string> out;
  for (const FlagSet::Flag& flag : flags.all()) {
    const std::string name = "--" + flag.name;
    out.push_back(fmt::format("{}\t{}", name, flag.help));
    if (!current.starts_with(name + "=")) continue;
    for (const std::string& value : flag.suggestions)
      out.push_back(fmt::format("{}={}", name, value));
  }
  return out;
}

std::vector<std::string> AllCandidates(std::span<const std::string> words,
                                       const std::string& current) {
  Options options;
  FlagSet flags;
  AddGlobalFlags(flags, options);
  const Commands commands = AllCommands();
  Selection selection = SelectCommand(commands, flags, words);
  if (selection.path == "help") selection = SelectCommand(commands, flags, selection.rest);
  if (!selection.unknown.empty() || std::count(words.begin(), words.end(), "--") > 0) return {};
  if (selection.command != nullptr) {
    selection.command->AddFlags(flags);
    if (UsesConsistencyFlags(selection.path)) AddConsistencyFlags(flags, options);
  }
  std::vector<std::string> arguments;
  flags.Parse(selection.rest, arguments);  // for TakesNext; an unfinished line may be invalid
  const std::string previous = words.empty() ? "" : words.back();
  if (previous.starts_with('-') && flags.TakesNext(previous)) {
    return (previous[1] == '-' ? flags.Find(previous.substr(2)) : flags.FindLetter(previous.back()))
        ->suggestions;
  }
  if (current.starts_with('-')) return FlagCandidates(flags, current);
  if (selection.command == nullptr) return CommandCandidates(commands, selection.path);
  std::vector<std::string> out;
  if (selection.path == "completion" && selection.rest.empty()) {
    for (const auto& [shell, script] : kShellScripts) out.emplace_back(shell);
  }
  return out;
}

}  // namespace

std::vector<std::string> CompleteWord(std::span<const std::string> words,
                                      const std::string& current) {
  std::vector<std::string> out = AllCandidates(words, current);
  std::erase_if(out, [&](const std::string& line) { return !line.starts_with(current); });
  return out;
}

void AddCompletionCommand(Commands& out) {
  AddCommand(out,
             {"completion", "bash|zsh|fish|powershell", "Prints a shell's completion script",
              /*is_client=*/false},
             RunCompletion);
}

}  // namespace coppice::ctl
