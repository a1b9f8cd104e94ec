"""Provides shell completion: the scripts for bash, zsh and fish, and the answers to their requests.

A script runs the program with `_CLOUDLESSCTL_COMPLETE=SHELL_complete` and the command line in COMP_WORDS and
COMP_CWORD. Each candidate in the answer has a type: `plain` is a word; `file` and `dir` ask the shell to complete a
path. Users keep copies of the scripts, so this protocol is stable. Typer's own protocol differs and has no types.
"""

from collections.abc import Mapping
from typing import Final

from cloudless.ctl.app import COMPLETION_VARIABLE, App
from cloudless.ctl.cli.tree import PROGRAM, root
from cloudless.ctl.cli.typer_internals import CompletionItem, ShellComplete, split_arg_string


class _Shell(ShellComplete):
    def __init__(self, app: App) -> None:
        super().__init__(root, {"obj": app}, PROGRAM, COMPLETION_VARIABLE)
        self.words = split_arg_string(app.environment.get("COMP_WORDS", ""))
        self.current = app.environment.get("COMP_CWORD", "")

    def source_vars(self) -> dict[str, object]:
        return {"function": self.func_name, "variable": self.complete_var, "program": self.prog_name}

    def get_completion_args(self) -> tuple[list[str], str]:
        """Returns the words before the cursor, and the word at it. COMP_CWORD is the index of that word."""
        at = int(self.current)
        return self.words[1:at], self.words[at] if at < len(self.words) else ""


class _Bash(_Shell):
    source_template = """\
%(function)s() {
    local kind word
    while IFS=, read -r kind word; do
        case $kind in
            plain) COMPREPLY+=("$word") ;;
            file) compopt -o default ;;
            dir) compopt -o dirnames ;;
        esac
    done < <(IFS=' '; env %(variable)s=bash_complete COMP_WORDS="${COMP_WORDS[*]}" COMP_CWORD="$COMP_CWORD" "$1")
    return 0
}

complete -o nosort -F %(function)s %(program)s
"""

    def format_completion(self, item: CompletionItem) -> str:
        return f"{item.type},{item.value}"


class _Zsh(_Shell):
    source_template = """\
#compdef %(program)s

%(function)s() {
    (( $+commands[%(program)s] )) || return 1
    local answer kind word summary
    local -a plain described
    answer=$(env %(variable)s=zsh_complete COMP_WORDS="${words[*]}" COMP_CWORD=$((CURRENT - 1)) %(program)s)
    for kind word summary in "${(@f)answer}"; do
        case $kind:$summary in
            plain:_) plain+=("$word") ;;
            plain:*) described+=("$word:$summary") ;;
            file:*) _path_files -f ;;
            dir:*) _path_files -/ ;;
        esac
    done
    (( $#described )) && _describe -V unsorted described -U
    (( $#plain )) && compadd -U -V unsorted -a plain
    return 0
}

# As a file in $fpath, this script is the completion function. When sourced, it registers the function.
if [[ $zsh_eval_context[-1] == loadautofunc ]]; then
    %(function)s "$@"
else
    compdef %(function)s %(program)s
fi
"""

    def format_completion(self, item: CompletionItem) -> str:
        if not item.help:
            return f"{item.type}\n{item.value}\n_"
        word = item.value.replace(":", r"\:")  # `_describe` splits at the first colon
        return f"{item.type}\n{word}\n{_one_line(item.help)}"


class _Fish(_Shell):
    source_template = """\
function %(function)s
    set -l request %(variable)s=fish_complete COMP_WORDS=(commandline -cp) COMP_CWORD=(commandline -t)
    for line in (env $request %(program)s)
        set -l fields (string split --max 1 , -- $line)
        switch $fields[1]
            case plain
                printf '%%s\\n' $fields[2]
            case file
                __fish_complete_path $fields[2]
            case dir
                __fish_complete_directories $fields[2]
        end
    end
end

complete --command %(program)s --no-files --arguments '(%(function)s)'
"""

    def get_completion_args(self) -> tuple[list[str], str]:
        """Returns the words before the cursor, and the word at it. In fish, COMP_CWORD is that word, and COMP_WORDS
        ends there."""
        incomplete = next(iter(split_arg_string(self.current)), "")
        before = self.words[1:]
        return before[:-1] if incomplete and before[-1:] == [incomplete] else before, incomplete

    def format_completion(self, item: CompletionItem) -> str:
        return f"{item.type},{item.value}" + (f"\t{_one_line(item.help)}" if item.help else "")


_SHELLS: Final[Mapping[str, type[_Bash | _Zsh | _Fish]]] = {"bash": _Bash, "zsh": _Zsh, "fish": _Fish}


def script(app: App, shell: str) -> str:
    return _SHELLS[shell](app).source()


def answer(app: App) -> int:
    """Prints the answer to the request in the environment. Returns the exit code: 1 for an unknown request."""
    shell, _, request = app.environment[COMPLETION_VARIABLE].partition("_")
    if shell not in _SHELLS or request not in ("complete", "source"):
        return 1
    if request == "source":
        app.print(script(app, shell), end="")
    else:
        app.print(_SHELLS[shell](app).complete())
    return 0


def _one_line(text: str) -> str:
    return text.replace("\n", " ").replace("\t", " ")
