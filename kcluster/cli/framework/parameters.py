"""How commands declare their options and arguments, and how the values are read.

Typer makes a command from a function. Each parameter is declared as `--help` shows it:

    count: int = option("-n, --count N", "Number of records.", 10, min=1)

Its annotation says what it accepts. This module reads the values by the annotations, in place of
Typer, because

- numbers have units, such as 10M, and choices are accepted in any letter case;
- config files are checked, and choices are completed, without running a command;
- Typer 0.29 reads values with pydantic, whose import takes longer than most commands.

Everything that kcluster relies on beyond Typer's documentation is here: commands and parameters
have the methods and attributes of Click's. Typer used Click up to 0.25, and has a copy of it since.
"""

from __future__ import annotations

import copy
import enum
import functools
import inspect
import typing
from collections.abc import Callable, Container, Iterable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from types import EllipsisType, UnionType
from typing import Annotated, Any, Final, NamedTuple

import typer

from kcluster.cli.framework import numbers
from kcluster.errors import UsageError

ClickException: Any = next(
    cls for cls in typer.BadParameter.__mro__ if cls.__name__ == "ClickException"
)
"""The class of errors in a command line, which has no public name in Typer."""

TRUTHS: Final = {
    "1": True, "true": True, "t": True, "yes": True, "y": True, "on": True,
    "0": False, "false": False, "f": False, "no": False, "n": False, "off": False, "": False,
}  # fmt: skip
"""The strings with which an environment variable can turn a flag on or off."""

OPTION_NAMES: Final = {"--coordinator": ("--controller", "--coordinator")}
"""An option that a command declares with one of these keys gets all names of that entry, also in
config files and environment variables. The last name is the one that kcluster prints."""

TYPED: Final = "COMMANDLINE"

_WORDS_KEY: Final = "kcluster.words"
"""Key in Click's `Context.meta` for the result of `typed_words`."""


def option[T](usage: str, help: str, default: T | EllipsisType | None = None, **more: Any) -> T:
    """Declare an option. `usage` has its names and its metavar, such as "-n, --count N". With the
    default `...`, it is required. `more` has further arguments of `typer.Option`."""
    words = usage.replace(", ", " ").split()
    metavar = None if words[-1].startswith("-") else words.pop()
    words = [name for word in words for name in OPTION_NAMES.get(word, (word,))]
    return typing.cast(T, typer.Option(default, *words, metavar=metavar, help=help, **more))


def flag(usage: str, help: str, **more: Any) -> bool:
    """Declare an option that takes no value, and is false unless it is given."""
    return option(usage, help, default=False, **more)


def shared_option(usage: str, help: str, **more: Any) -> Any:
    """Declare an option inside of `Annotated`, for several commands. Each gives it a default."""
    return option(usage, help, default=..., **more)


def argument[T](metavar: str, help: str, default: T | EllipsisType = ...) -> T:
    """Declare an argument, which is required unless it has a default. With the metavar "", `--help`
    shows the name of the parameter."""
    return typing.cast(T, typer.Argument(default, metavar=metavar or None, help=help))


class ParamDeclaration(NamedTuple):
    """The type, the range and the help text with which a parameter was declared."""

    kind: type[str | int | float | Path | enum.Enum] = bool
    """The type of a value, or of each value in a list."""
    low: float | None = None
    high: float | None = None
    help: str = ""


class ParamParser:
    """Reads the values of one parameter.

    It takes the place of the parameter's `process_value`, which Click calls with each value,
    wherever the value comes from.
    """

    def __init__(self, param: Any, function: Callable[..., Any]) -> None:
        self._param = param
        self._function = function
        self._inner = param.process_value

    @property
    def declaration(self) -> ParamDeclaration:
        return _declarations(self._function)[self._param.name]

    def __call__(self, context: Any, raw_value: Any) -> Any:
        param = self._param
        value: Any
        if param.multiple or param.nargs == -1:
            # Typer 0.31 passes this value to the command as it is.
            value = [self.parse_value(item, context) for item in raw_value or ()]
            if not value and param.default is None:
                value = None
        else:
            value = None if raw_value is None else self.parse_value(raw_value, context)
        if param.required and value in (None, []):
            return self._inner(context, None)  # raises Typer's error
        return value if param.callback is None else param.callback(context, param, value)

    def parse_value(self, value: Any, context: Any = None) -> Any:
        """Read one value, which is a string or a default. Raises typer.BadParameter."""
        try:
            return _convert_value(value, self.declaration, self._param.metavar)
        except ValueError as problem:
            message = f"{problem}."
        except UsageError as problem:
            message = f"{problem.what}; {problem.why}."
        raise typer.BadParameter(message, context, self._param)


def parser_of(param: Any) -> ParamParser:
    """Return the object that parses the values of a command's parameter."""
    parser: ParamParser = param.process_value
    return parser


def value_source(context: Any, name: str) -> str:
    """Return Click's name for where the value of a parameter comes from: TYPED, "ENVIRONMENT",
    "DEFAULT_MAP" for a config file, or "DEFAULT", also for a command without that parameter."""
    return str(getattr(context.get_parameter_source(name), "name", "DEFAULT"))


def typed_words(context: Any) -> list[str]:
    """Return the words of the command line that follow the name of the command."""
    return list(context.meta[_WORDS_KEY])


def enum_choices(param: Any) -> list[str]:
    """Return the strings that an enum parameter accepts, or an empty list for any other
    parameter."""
    kind = parser_of(param).declaration.kind
    return [str(member.value) for member in kind] if issubclass(kind, enum.Enum) else []


AddedOptions = Callable[[Any], Iterable[Callable[..., None]]]
"""Returns, for a command, the functions whose parameters declare further options of it. Only the
callbacks of these options get their values."""


def build_command(app: typer.Typer, added_options: AddedOptions) -> Any:
    """Make the command, or the group of commands, of a Typer app."""
    _evaluate_annotations(app)
    command = typer.main.get_command(app)
    _install_param_parsers(command, added_options)
    return command


def _evaluate_annotations(app: Any) -> None:
    """Replace the annotations of the commands, which are strings, by their values. Typer would
    otherwise compile each of them four times, a third of the time that building a command takes."""
    for command in app.registered_commands:
        command.callback.__annotations__ = inspect.get_annotations(command.callback, eval_str=True)
    for group in app.registered_groups:
        _evaluate_annotations(group.typer_instance)


def commands_in(command: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield all commands below a group, each with its name, such as "topic delete"."""
    if not hasattr(command, "commands"):
        yield path, command
    for name, below in getattr(command, "commands", {}).items():
        yield from commands_in(below, f"{path} {name}".lstrip())


def set_help_text(command: Any, make_text: Callable[[], str]) -> None:
    """Replace the whole help of a command by the result of `make_text`."""
    command.get_help = lambda context: make_text()


def ignore_config_values(
    command: Any, ignored_params: Callable[[Any, dict[str, Any]], Container[str]]
) -> None:
    """Make a command ignore the values that config files and environment variables have for some
    options. `ignored_params` returns the names of these options, which then keep their defaults.

    It is called once, before any value is read, with the context and the option values from the
    command line.
    """
    options = [param for param in command.params if param.param_type_name == "option"]
    consumers = {param.name: param.consume_value for param in options}

    def value_unless_ignored(param: Any, context: Any, parsed: Any) -> tuple[Any, Any]:
        key = "kcluster.overruled"
        if key not in context.meta:
            values = {name: consumer(context, parsed) for name, consumer in consumers.items()}
            typed = {name: value for name, (value, place) in values.items() if place.name == TYPED}
            context.meta[key] = ignored_params(context, typed)
        value, source = consumers[param.name](context, parsed)
        if param.name in context.meta[key]:
            return param.default, type(source).DEFAULT
        return value, source

    for param in options:
        param.consume_value = functools.partial(value_unless_ignored, param)


def around_invoke(command: Any, hook: Callable[[Any], AbstractContextManager[None]]) -> None:
    """When all values are read, run the command inside of `with hook(context)`."""
    run = command.invoke

    def invoke_with_hook(context: Any) -> Any:
        with hook(context):
            return run(context)

    command.invoke = invoke_with_hook


@functools.cache
def _declared_options(function: Callable[..., None]) -> list[Any]:
    app = typer.Typer(add_completion=False)
    app.command()(function)
    params: list[Any] = typer.main.get_command(app).params
    return params


def _install_param_parsers(command: Any, added_options: AddedOptions) -> None:
    command.get_help_option = functools.partial(_help_option, command.get_help_option)
    if hasattr(command, "commands"):
        for below in command.commands.values():
            _install_param_parsers(below, added_options)
        return
    command.parse_args = functools.partial(_keep_and_parse_words, command.parse_args)
    function = inspect.unwrap(command.callback)
    for param in command.params:
        param.process_value = ParamParser(param, function)
        _set_help_format(param)
    for declaring in added_options(command):
        for param in map(copy.copy, _declared_options(declaring)):
            param.expose_value = False
            param.process_value = ParamParser(param, declaring)
            command.params.append(param)


def _keep_and_parse_words(
    parse: Callable[[Any, list[str]], Any], context: Any, words: list[str]
) -> Any:
    context.meta[_WORDS_KEY] = tuple(words)  # Click consumes the list.
    return parse(context, words)


def _help_option(make_option: Callable[[Any], Any], context: Any) -> Any:
    """Return the option --help, which Typer adds to a command when it is first asked for."""
    param = make_option(context)
    param.process_value = lambda context, value: param.callback(context, param, value is True)
    return param


def _set_help_format(param: Any) -> None:
    """Make `--help` show a parameter in the same way with all releases of Typer."""
    if param.param_type_name == "option":
        if param.metavar is None:
            choices = enum_choices(param)
            if choices:
                param.metavar = f"<{'|'.join(choices)}>"
        return
    name = usage = param.metavar or param.name
    if not usage.startswith("["):
        usage = f"{{{usage}}}" if param.required else f"[{usage}]"
    if param.metavar is None:
        choices = enum_choices(param)
        ending = f":<{'|'.join(choices)}>" if choices else ""
        if param.nargs != 1:
            ending += "..."
        name = name + ending
        usage = usage + ending

    def argument_help_row(_: Any) -> tuple[str, str]:
        about = parser_of(param).declaration.help  # with Click 8.5, `param.help` is empty
        return name, f"{about}  [required]" if param.required else about

    param.get_help_record = argument_help_row
    param.get_usage_pieces = lambda _: [usage]
    param.get_error_hint = lambda _=None: f"'{param.metavar or param.name}'"


@functools.cache
def _declarations(function: Callable[..., Any]) -> dict[str, ParamDeclaration]:
    """Return the declaration of each parameter of a command's function."""
    declarations = {}
    kinds = typing.get_type_hints(function, include_extras=True)
    for name, param in inspect.signature(function).parameters.items():
        kind = kinds[name]
        info = param.default
        if typing.get_origin(kind) is Annotated:
            kind, info, *_ = typing.get_args(kind)
        if isinstance(kind, UnionType):  # `int | None`
            kind, _ = typing.get_args(kind)
        if typing.get_origin(kind) is list:
            (kind,) = typing.get_args(kind)
        bounds = getattr(info, "min", None), getattr(info, "max", None)
        declarations[name] = ParamDeclaration(kind, *bounds, getattr(info, "help", None) or "")
    return declarations


def _convert_value(value: Any, declared: ParamDeclaration, metavar: str | None) -> Any:
    """Convert a value to its declared type. Raises ValueError or UsageError if it is not valid."""
    kind = declared.kind
    if issubclass(kind, enum.Enum):
        text = str(getattr(value, "value", value))
        for member in kind:
            if str(member.value).casefold() == text.casefold():
                return member
        choices = ", ".join(repr(str(member.value)) for member in kind)
        raise ValueError(f"{text!r} is not one of {choices}")
    if kind is bool and isinstance(value, str):
        truth = TRUTHS.get(value.strip().lower())
        if truth is None:
            raise ValueError(f"{value!r} is neither true nor false")
        return truth
    if kind not in (int, float):
        return kind(value)
    if isinstance(value, str):
        value = numbers.parse_by_metavar(value, metavar, is_whole=kind is int)
    number = kind(value)
    low = declared.low
    high = declared.high
    if (low is not None and number < low) or (high is not None and number > high):
        if high is None:
            span = f"x>={low}"
        elif low is None:
            span = f"x<={high}"
        else:
            span = f"{low}<=x<={high}"
        raise ValueError(f"{number} is not in the range {span}")
    return number
