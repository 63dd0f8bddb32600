"""Checks in the source that each command which a message suggests is made runnable.

`runnable` adapts only the command at the start of a hint. A command inside a sentence has to be
passed to it where the sentence is built. This test follows the commands by name: from literals
through variables, constants, parameters and the results of functions, into the texts that use them.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

import kcluster
from kcluster.basics.command_hints import COMMANDS
from kcluster.errors import UsageError

PACKAGE = Path(kcluster.__file__).parent

COMMAND = re.compile(rf"(?<![\w./-])kcluster (\{{|kafka-|({'|'.join(COMMANDS)})(?![\w-]))")
BEFORE_COMMAND = re.compile(r"(\{\}|kcluster .*)(, or |; | && )|")
"""The texts after which `runnable` finds a command: nothing, or a command and a separator."""

HELP_CALLS = {"option", "flag", "argument", "Typer"}
PASSING_CALLS = {"join", "printable", "clean"}
"""The functions whose result begins with their argument."""
NO_SUGGESTIONS = {"runnable", "option_name", "describe_release", *PASSING_CALLS}
"""The functions that the sweep does not follow. `option_name` can name an option's command."""
PRINTING_CALLS = {"note", "success", "warning", "print_line", "styled_line", "show_note"}
ERROR_CALLS = {error.__name__ for error in (UsageError, *UsageError.__subclasses__())}

FOLLOWED_NODES = (
    *(ast.Constant, ast.JoinedStr, ast.BinOp, ast.Call, ast.keyword, ast.Return),
    *(ast.Assign, ast.AnnAssign, ast.AugAssign, ast.NamedExpr, ast.Tuple),
)

EXCEPTIONS = {
    "The text names a command, but does not suggest that the user run it.": [
        ("cli/consumer_worker.py", "does not accept"),
        ("cli/records/produce_input.py", "is an export of"),
        ("cluster/program_env.py", "that `kcluster run` started"),
        ("config/groups.py", "A kcluster group coordinator"),
        ("pytest_plugin/__init__.py", "the cluster of `kcluster run`"),
        ("pytest_plugin/clusters.py", "the cluster of `kcluster run`"),
        ("pytest_plugin/clusters.py", "cannot use the cluster of"),
        ("supervisor_client/deletion.py", "without kcluster chaos run"),
        ("tools/chaos/reports/last_verdict.py", "store one at their"),
        ("tools/chaos/reports/last_verdict.py", "there is no verdict"),
        ("tui/groups/readers.py", "more in kcluster clients"),
        ("tui/web/tab.py", "The terminal in which"),
    ],
    "The text is in a table, and passed to `with_runnable_commands` when it is used.": [
        ("cli/records/consume_conflicts.py", "a new share group begins"),
        ("cli/scripts/catalog.py", "this only lists"),
        ("cli/scripts/configs.py", "sets passwords"),
        ("cli/scripts/console_producer.py", "begins no transaction"),
        ("cli/scripts/producer_perf_test.py", "writes no keys"),
        ("config/brokers.py", "the same protocol"),
        ("config/unsupported.py", "`kcluster "),
        ("tools/copy/schema_ids.py", "to re-encode the records"),
    ],
    "The text becomes part of a hint, in a place where `runnable` finds its command.": [
        ("cli/scripts/catalog.py", "time {_CONSUME}"),
        ("supervisor_client/directories.py", " && {start_hint("),
    ],
    "The text is a help text.": [
        ("cli/framework/about.py", "Usage: kcluster"),
        ("cli/scripts/consumer_groups.py", "As with Kafka's script"),
        ("cli/scripts/producer_perf_test.py", "This script is a Python client"),
    ],
    "A server sends or logs the text, and does not know the reader's command line.": [
        ("cli/image/entrypoint.py", "kcluster reassign"),
        ("cli/image/volumes.py", "Mount a new volume"),
        ("config/groups.py", "To allow this value"),
        ("core/broker/apis/describe_acls.py", "has no ACLs"),
        ("processes/servers/server.py", "breakpoint()"),
        ("processes/supervisor/snapshots.py", "sets it again"),
        ("registry/routes.py", "The registry cannot read it"),
        ("tui/web/server.py", "kcluster top --web"),
    ],
    "The text is part of a report, which is also read on other machines.": [
        ("cli/commands/sim.py", "replay: {trial"),
        ("cli/commands/sim.py", "replay: {shrunk"),
        ("cli/commands/sim.py", "replay: {failure"),
        ("tools/trials/printing/report_formats.py", "report.hint"),
        ("tools/trials/runs/failed_start.py", "that kcluster env prints"),
        ("tools/trials/runs/failed_start.py", "READ_OUTPUT"),
    ],
    "A read-only TUI has one line for the text, and may run on another machine.": [
        ("tui/overview/status_lines.py", "and then run kcluster repair"),
    ],
    "The value is never a command, but has the name of one that is.": [
        ("client/consumer_machines.py", "CONSUMER"),
        ("processes/datadir/certificates.py", "error.hint"),
        ("registry/store.py", "the record at offset"),
        ("tui/groups/actions.py", "starting "),
        ("tui/widgets/dialog.py", ".hint"),
    ],
}
"""For each reason, the files and a part of the code of the texts that need no `runnable`."""


def text_of(node: ast.AST) -> str:
    """Return a literal's text, with `{}` for each value, or "" for any other node."""
    match node:
        case ast.Constant(value=str(text)):
            return text
        case ast.JoinedStr(values=parts):
            return "".join(text_of(part) or "{}" for part in parts)
    return ""


def name_of(node: ast.AST) -> str:
    """Return the last name of a variable, an attribute or a called function, or ""."""
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name
        case ast.Call(func=function):
            return name_of(function)
    return ""


class Sweep:
    """Finds the commands in these modules that would be printed as they are written."""

    def __init__(self, sources: Mapping[str, str]) -> None:
        self._places: list[tuple[ast.AST, str, str]] = []
        """Each node with its file, and with the name of the function that it is in."""
        self._parameters: dict[str, list[tuple[str, list[str]]]] = {}
        self._commands: set[tuple[str, str, str]] = set()
        """The file, the function and the name of each variable that can hold a command."""
        self._shared = {"hint", "command_path", "replay"}
        """The attributes, constants and functions that can give a command to other modules."""
        for file, source in sources.items():
            self._collect(ast.parse(source), file, "")
        known = None
        while known != (known := len(self._commands) + len(self._shared)):
            for place in self._places:
                self._follow(*place)

    def _collect(self, node: ast.AST, file: str, function: str) -> None:
        is_docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        if is_docstring or (isinstance(node, ast.Call) and name_of(node) in HELP_CALLS):
            return
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            function = node.name
            names = [each.arg for each in node.args.args if each.arg not in ("self", "cls")]
            self._parameters.setdefault(function, []).append((file, names))
        if isinstance(node, FOLLOWED_NODES):
            self._places.append((node, file, function))
        for child in ast.iter_child_nodes(node):
            if not (isinstance(node, ast.JoinedStr) and isinstance(child, ast.Constant)):
                self._collect(child, file, function)

    def _is_command(self, node: ast.AST | None, file: str, function: str) -> bool:
        """Whether the value of an expression can begin with a command that is not adapted yet."""
        parts: list[ast.expr] = []
        match node:
            case ast.JoinedStr(values=[ast.FormattedValue(value=first), *_]):
                parts = [first]
            case ast.Constant() | ast.JoinedStr():
                return COMMAND.match(text_of(node)) is not None
            case ast.List(elts=[first, *_]):
                return text_of(first) == "kcluster" or self._is_command(first, file, function)
            case ast.IfExp():
                parts = [node.body, node.orelse]
            case ast.BoolOp():
                parts = node.values if isinstance(node.op, ast.Or) else node.values[-1:]
            case (
                ast.BinOp(left=part)
                | ast.NamedExpr(value=part)
                | ast.GeneratorExp(elt=part)
                | ast.Starred(value=part)
            ):
                parts = [part]
            case ast.Call(args=[part]) if name_of(node) in PASSING_CALLS:
                parts = [part]
            case ast.Name(id=name) if not name.isupper():
                return (file, function, name) in self._commands
            case ast.Name() | ast.Attribute() | ast.Call():
                name = name_of(node)
                return name in self._shared or (file, "", name) in self._commands
        return any(self._is_command(part, file, function) for part in parts)

    def _follow(self, node: ast.AST, file: str, function: str) -> None:
        """Record the names to which this node gives a command."""
        match node:
            case (
                ast.Assign(targets=[target])
                | ast.AnnAssign(target=target)
                | ast.NamedExpr(target=target)
            ):
                if self._is_command(node.value, file, function):
                    self._add(file, function, name_of(target))
            case ast.Tuple(ctx=ast.Store()) if function:
                # Only their names show what the parts of an unpacked result are.
                for name in {"hint", "steps"}.intersection(map(name_of, node.elts)):
                    self._add(file, function, name)
            case ast.Return() if self._is_command(node.value, file, function):
                self._add(file, "", function)
            case ast.Call() if len(callees := self._parameters.get(name_of(node), [])) == 1:
                [(callee_file, names)] = callees
                keywords = [(keyword.arg or "", keyword.value) for keyword in node.keywords]
                for name, value in (*zip(names, node.args, strict=False), *keywords):
                    if self._is_command(value, file, function):
                        self._add(callee_file, name_of(node), name)

    def _add(self, file: str, function: str, name: str) -> None:
        if (function or name) not in NO_SUGGESTIONS:
            self._commands.add((file, function, name))
            if not function and not name.startswith("_"):
                self._shared.add(name)

    def findings(self) -> Iterator[tuple[str, int, str]]:
        """Yield the file, the line and the code of each text with a command that is not adapted."""
        for node, file, function in self._places:
            if self._loses_command(node, file, function):
                yield file, getattr(node, "lineno", 0), ast.unparse(node)

    def _loses_command(self, node: ast.AST, file: str, function: str) -> bool:
        text = text_of(node)
        starts = [command.start() for command in COMMAND.finditer(text)]
        in_sentence: list[ast.expr] = []
        match node:
            case ast.JoinedStr():
                for index, part in enumerate(node.values):
                    if self._is_command(getattr(part, "value", None), file, function):
                        starts.append(len(text_of(ast.JoinedStr(node.values[:index]))))
            case (
                ast.BinOp(right=part)
                | ast.AugAssign(value=part)
                | ast.Yield(value=ast.expr() as part)
            ):
                in_sentence = [part]
            case ast.Call(args=[ast.List(elts=[_, *parts])]) if name_of(node) == "join":
                in_sentence = parts
            case ast.keyword(arg="what" | "why" | "if_empty"):
                in_sentence = [node.value]
            case ast.Call(args=[ast.List(elts=[_, *parts]) | ast.Tuple(elts=[_, *parts])]) if (
                name_of(node) == "join"
            ):
                in_sentence = parts
            case ast.Call() if name_of(node) in ERROR_CALLS | PRINTING_CALLS:
                in_sentence = node.args[:2]
            case ast.Call() if name_of(node) == "runnable":
                return not function  # On import, the command line is not known yet.
            case ast.Call(args=[ast.JoinedStr() | ast.BinOp()]):
                return name_of(node) == "with_runnable_commands"
        if starts and not self._is_command(node, file, function):
            return True
        return not all(BEFORE_COMMAND.fullmatch(text[:start]) for start in starts) or any(
            self._is_command(part, file, function) for part in in_sentence
        )


@pytest.mark.extended
def test_each_suggested_command_is_made_runnable() -> None:
    files = sorted(PACKAGE.rglob("*.py"))
    sweep = Sweep({str(file.relative_to(PACKAGE)): file.read_text() for file in files})
    exceptions = {exception for listed in EXCEPTIONS.values() for exception in listed}
    needed = set()
    forgotten = []
    for file, line, code in sweep.findings():
        fitting = {(name, part) for name, part in exceptions if name == file and part in code}
        needed |= fitting
        if not fitting:
            forgotten.append(f"{file}:{line}: {code}")
    assert not forgotten, "Pass the command to `runnable`:\n" + "\n".join(forgotten)
    assert exceptions - needed == set(), "These exceptions are no longer needed."


DEFINITIONS = """
LISTING = "kcluster topic ls"
def undo(name): return f"kcluster heal {name}"
def tell(advice): print(f"to end it: {advice}")
"""


@pytest.mark.parametrize(
    ("statement", "is_forgotten"),
    [
        ("output.note('see kcluster status')", True),
        ("output.note('kcluster status shows it')", True),
        ("output.note(f'see {LISTING}')", True),
        ("command = undo(1); output.note('see ' + command)", True),
        ("tell(undo(1))", True),
        ("output.note(f'{error.what}; try: {error.hint}')", True),
        ("raise NotFound('what', LISTING)", True),
        ("raise NotFound('what', 'why', 'kcluster down, then kcluster up')", True),
        ("output.note(runnable('see kcluster status'))", True),
        ("output.note(with_runnable_commands(f'no group {name}'))", True),
        ("output.note(f'see {runnable(LISTING)}')", False),
        ("tell(runnable(undo(1)))", False),
        ("raise NotFound('what', 'why', f'kcluster down && {undo(1)}, or {LISTING}')", False),
        ("output.note('kcluster has no ZooKeeper')", False),
    ],
)
def test_the_sweep_finds_a_forgotten_command(statement: str, is_forgotten: bool) -> None:
    sweep = Sweep({"a.py": f"{DEFINITIONS}def run(): {statement}"})
    assert bool(list(sweep.findings())) == is_forgotten
