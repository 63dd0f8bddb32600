"""`kcluster completion`: print a script with which a shell completes kcluster's command lines."""

from __future__ import annotations

import enum

import typer

from kcluster.cli.framework import output
from kcluster.cli.framework.parameters import argument

app = typer.Typer()


class CompletionShell(enum.StrEnum):
    BASH = "bash"
    ZSH = "zsh"
    FISH = "fish"


# Each script runs the program as it was typed, so that `.venv/bin/kcluster` is completed without an
# active virtual environment. When kcluster offers no candidates, the shell completes file names.
SCRIPTS = {
    CompletionShell.BASH: r"""_kcluster() {
    local IFS=$'\n' called="${COMP_WORDS[0]/#\~/$HOME}"
    COMPREPLY=($("$called" __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null | cut -f 1))
}
complete -o default -F _kcluster kcluster""",
    CompletionShell.ZSH: r"""#compdef kcluster
_kcluster() {
    local line
    local -a found
    for line in "${(@f)$(${~words[1]} __complete "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
        [[ -n $line ]] || continue
        if [[ $line == *$'\t'* ]]; then
            found+=("${${line%%$'\t'*}//:/\\:}:${line#*$'\t'}")
        else
            found+=("${line//:/\\:}")
        fi
    done
    if (( $#found )); then _describe kcluster found; else _files; fi
}
if [[ $funcstack[1] == _kcluster ]]; then _kcluster "$@"; else compdef _kcluster kcluster; fi""",
    CompletionShell.FISH: r"""function __kcluster_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l found ($words[1] __complete $words[2..-1] "$current" 2>/dev/null)
    if test (count $found) -gt 0
        printf '%s\n' $found
    else
        __fish_complete_path "$current"
    end
end
complete -c kcluster -f -a '(__kcluster_complete)'""",
}


@app.command()
def completion(
    shell: CompletionShell = argument("", "Shell for which to print the script."),
) -> None:
    """Print a script for command completion in your shell.

    It completes commands, options, and the names of clusters, brokers and topics.
    To enable it in every new shell, run one of these commands once:

    \b
    echo 'eval "$(kcluster completion bash)"' >> ~/.bashrc
    echo 'eval "$(kcluster completion zsh)"' >> ~/.zshrc       # below compinit
    mkdir -p ~/.config/fish/completions
    kcluster completion fish > ~/.config/fish/completions/kcluster.fish
    """
    output.print_document(SCRIPTS[shell])
