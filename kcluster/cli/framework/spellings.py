"""Rewrites the words and options of other tools as kcluster's, by `other_tool_commands`.

    kcluster topics --json                    ->  kcluster topic ls --output json
    kcluster consume --topic a --num 3        ->  kcluster consume a --count 3

`main` asks for this only after the parser has refused a command line, so a valid line never changes
its meaning. It runs the result of `exact_spelling`. `suggest` also uses the guesses, for hints.
"""

from __future__ import annotations

import difflib
import itertools
import re
from collections.abc import Callable
from typing import Any, Final

from kcluster.basics.command_hints import COMMANDS
from kcluster.cli.framework import command_loader
from kcluster.cli.framework.other_tool_commands import (
    ARGUMENT,
    DELETING_OPTIONS,
    OPTIONS,
    SCRIPT_ACTIONS,
    VERBS,
    WORDS,
    Exact,
)
from kcluster.cli.framework.parameters import enum_choices
from kcluster.cli.framework.traits import traits_of

SIMILARITY_MIN: Final = 0.7
"""Names with at least this `difflib` ratio count as misspellings of each other."""

WORDS_MAX: Final = 2
"""The maximum number of words in another tool's command, as the table `WORDS` lists them."""

Words = list[str]


def exact_spelling(arguments: Words) -> Words:
    """Return the command line with kcluster's name for each spelling that is marked as exact.

    It stays as it is if it names no command of ours, or if that would delete something."""
    name, *rest = _exact_command(arguments) or [""]
    if name not in COMMANDS:
        return arguments
    path = [name]
    command = command_loader.cached_commands(name).commands[name]
    if COMMANDS[name].is_group:
        verb = subcommand_for_synonym(rest.pop(0), command) if rest else ""
        if verb not in command.commands:
            return arguments
        path.append(verb)
        command = command.commands[verb]
    if traits_of(command).deletes or not DELETING_OPTIONS.isdisjoint(rest):
        return arguments
    if path == ["topic", "ls"] and not SCRIPT_ACTIONS.isdisjoint(rest):
        return arguments
    return [*path, *translate_options(path, rest, command, _exact_option)]


def _exact_command(words: Words) -> Words:
    """Replace the first words if they are an exact spelling of a command or of a group."""
    words = verb_after_noun(words)
    target, rest = find_words(words)
    if not isinstance(target, Exact):
        return words
    if rest and not rest[0].startswith("-") and target.endswith(" ls"):
        return [target.split()[0], *rest]
    return [*target.split(), *rest]


def find_words(words: Words) -> tuple[str | None, Words]:
    """Return the entry of `WORDS` for the first words, or None, and the words after them."""
    for count in range(min(WORDS_MAX, len(words)), 0, -1):
        if (target := WORDS.get(" ".join(words[:count]).lower())) is not None:
            return target, words[count:]
    return None, words


def verb_after_noun(words: Words) -> Words:
    """Return `topic create` for `create topic` and `create-topic`, and `topic ls` for
    `get topics`."""
    match [*words[0].split("-"), *words[1:]] if words else []:
        case [verb, noun, *rest] if any(verb in verbs for verbs in VERBS):
            group = noun if noun in COMMANDS and COMMANDS[noun].is_group else noun.removesuffix("s")
            if group in COMMANDS and COMMANDS[group].is_group:
                names_nothing = not rest or rest[0].startswith("-")
                is_list = verb in ("get", "show") and noun != group and names_nothing
                return [group, "ls" if is_list else verb, *rest]
    return words


def subcommand_for_synonym(word: str, group: Any) -> str:
    """Return the command of a group that means the same as `word`, or else the word itself."""
    same = next((verbs for verbs in VERBS if word in verbs), set())
    is_own = word in group.commands
    return word if is_own else next((name for name in group.commands if name in same), word)


# --- options ----------------------------------------------------------------------------------

OptionLookup = Callable[[Words, str, Any], str | None]
"""Gets the name of a command, an option that the command lacks, and the command. Returns what
replaces the option, as in `OPTIONS`, or None."""


def translate_options(name: Words, words: Words, command: Any, look_up: OptionLookup) -> Words:
    """Replace the options that the command lacks. `words` are those after its name. The values of
    options and the words after `--` stay as they are, whatever they look like."""
    options = _options_by_flag(command)
    arguments: Words = []
    line: Words = []
    remaining = iter(words)
    for word in remaining:
        flag, equals, value = word.partition("=")
        is_foreign = flag.startswith("-") and flag != "--" and flag not in options
        own = look_up(name, flag, command) if is_foreign else None
        if own == ARGUMENT:
            arguments += [value] if equals else itertools.islice(remaining, 1)
            continue
        option = [word] if own is None else own.split() + [value] * bool(equals)
        if word == "--":
            option += remaining
        elif len(option) == 1 and _awaits_value(option[0], options):
            option += itertools.islice(remaining, 1)
        line += _with_json_lines(option, options)
    return [*arguments, *line]


def _options_by_flag(command: Any) -> dict[str, Any]:
    options = [param for param in command.params if param.param_type_name == "option"]
    return {flag: param for param in options for flag in (*param.opts, *param.secondary_opts)}


def _awaits_value(word: str, options: dict[str, Any]) -> bool:
    """Whether the next word is the value of this one, as after --count, -n and -en."""
    if not word.startswith("-"):
        return False
    flags = [word] if word.startswith("--") else [f"-{letter}" for letter in word[1:]]
    takes_value = [flag in options and not options[flag].is_flag for flag in flags]
    return takes_value[-1:] == [True] and not any(takes_value[:-1])


def _with_json_lines(option: Words, options: dict[str, Any]) -> Words:
    """Return an option with its value. A command that streams has jsonl in place of json."""
    asks_for_json = re.fullmatch(r"(-o ?|--output[ =])json", " ".join(option), re.IGNORECASE)
    if asks_for_json and "--output" in options and "jsonl" in enum_choices(options["--output"]):
        return ["--output", "jsonl"]
    return option


def _listed_option(name: Words, flag: str, command: Any) -> str | None:
    """Return the entry of `OPTIONS` for this option, if the command has what it names."""
    keys = (" ".join([*name[:count], flag]) for count in (2, 1, 0))
    own = next((OPTIONS[key] for key in keys if key in OPTIONS), None)
    if own == ARGUMENT:
        is_offered = any(param.param_type_name == "argument" for param in command.params)
    else:
        is_offered = not own or own.split()[0] in _options_by_flag(command)
    return own if is_offered else None


def _exact_option(name: Words, flag: str, command: Any) -> str | None:
    own = _listed_option(name, flag, command)
    return own if isinstance(own, Exact) else None


def guess_option(name: Words, flag: str, command: Any) -> str | None:
    """Return what may be meant by an option that the command lacks, also by a misspelt one."""
    own = _listed_option(name, flag, command)
    if own is not None or not flag.startswith("--"):
        return own
    long = [own for own in _options_by_flag(command) if own.startswith("--")]
    # The value of --password is no name of a file.
    harmless = [own for own in long if own not in (*DELETING_OPTIONS, f"{flag}-file")]
    # The dashes would make short names look alike, such as --tail and --tls.
    names = [own.removeprefix("--") for own in harmless]
    similar = difflib.get_close_matches(flag.removeprefix("--"), names, 1, SIMILARITY_MIN)
    return f"--{similar[0]}" if similar else None
