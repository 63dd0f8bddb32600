"""Writes `kcluster/client/generated`: a method and a coroutine for each generator that waits.

    python -m tests.programs.generate

It reads the sources without importing them, so it also works while the generated files are wrong.
"""

from __future__ import annotations

import ast
import re
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]

PREFIX = "_impl_"

CLIENTS = {
    "Producer": ("producer_base", "ProducerBase", "BlockingRunner"),
    "Consumer": ("consumer_base", "ConsumerBase", "OneThreadAtATimeRunner"),
    "ShareConsumer": ("share_consumer_base", "ShareConsumerBase", "OneThreadAtATimeRunner"),
    "Admin": ("admin_base", "AdminBase", "BlockingRunner"),
}
"""The module and the class with the generators of each client, and its runner for threads."""

OPERATIONS = {
    "operations": (
        "cluster topics create_topic create_topics delete_topics add_partitions elect_leaders"
        " configs alter_configs partitions_with_leader offsets delete_records"
    ),
    "group_operations": (
        "groups describe_group describe_groups delete_group committed commit delete_offsets"
        " coordinator"
    ),
    "member_operations": "remove_members",
    "transaction_operations": (
        "transactions describe_transactions open_transactions fence_producer abort_transaction"
    ),
    "replica_operations": (
        "list_partition_reassignments alter_partition_reassignments unregister_broker"
        " describe_log_dirs"
    ),
    "security_operations": (
        "describe_acls create_acls delete_acls describe_user_scram_credentials"
        " delete_user_scram_credentials describe_client_quotas alter_client_quotas"
    ),
}
"""The functions of `client_core` that are methods of Admin, by their modules. A method imports its
module when it is called, so that a command loads only the messages that it sends."""

WIDER_TYPES = {
    r"Mapping\[TopicPartition, ": "ByPartition[",
    r"Mapping\[str, str\]": "Configs",
    r"(Iterable|Sequence)\[TopicName\]|(?<=\*names: )TopicName": "Topics",
    r"Iterable\[TopicPartition\]": "Partitions",
    r"Iterable\[GroupId\]": "Groups",
    r"Iterable\[BrokerId\]": "Brokers",
    r"list\[BrokerId\]": "Sequence[BrokerLike]",
    "TopicName": "TopicLike",
    "TopicPartition": "PartitionLike",
    "GroupId": "GroupLike",
    "BrokerId": "BrokerLike",
    "(?<=isolation_level: )str": "IsolationLevel",
}
"""What a method accepts for each type of its generator. The checks of arguments convert it."""

HEAD = '''"""The methods of {client} that wait. `tests.programs.generate` writes this file."""

# The arguments are converted before a method passes them on, which mypy cannot know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

{imports}
from kcluster.client.runners.asyncio import AsyncRunner
from kcluster.client.runners.threads import {runner}
from kcluster.client.runners.interrupts import checked_and_shielded
from kcluster.client.{module} import {calls}
from kcluster.client_core import operations, results
from kcluster.client_core.argument_types import (
    BrokerLike, Brokers, ByPartition, Configs, GroupLike, Groups, IsolationLevel, PartitionLike,
    Partitions, TopicLike, Topics,
)

class {client}Methods({calls}, {base}):
'''


class Source:
    """A module of kcluster, such as `client.share_consumer_base`."""

    def __init__(self, module: str) -> None:
        self.module = module
        self.text = (ROOT / "kcluster" / f"{module.replace('.', '/')}.py").read_text()
        self.tree = ast.parse(self.text)
        self.functions = {
            node.name: node for node in ast.walk(self.tree) if isinstance(node, ast.FunctionDef)
        }

    def imports(self) -> Iterator[str]:
        """Statements that import all that a signature can name. Ruff removes the unused ones."""
        for node in self.tree.body:
            if isinstance(node, ast.ImportFrom) and node.module != "__future__":
                yield from (
                    f"from {node.module} import {ast.unparse(alias)}" for alias in node.names
                )
            elif isinstance(node, ast.AnnAssign):
                yield f"from kcluster.{self.module} import {ast.unparse(node.target)}"

    def method(self, name: str, call: str, *, is_async: bool) -> str:
        """The method for the generator `name`. `call` has {} in place of its arguments."""
        function = self.functions[name]
        signature_arguments = function.args
        result = function.returns
        assert isinstance(result, ast.Subscript), f"{name} has to return Waiting or Operation"
        passed = [arg.arg for arg in signature_arguments.args if arg.arg != "self"]
        passed += [f"*{signature_arguments.vararg.arg}"] if signature_arguments.vararg else []
        passed += [f"{arg.arg}={arg.arg}" for arg in signature_arguments.kwonlyargs]
        parameters = _public_parameters(signature_arguments)
        signature = f"(self{parameters and ', '}{parameters}) -> {ast.unparse(result.slice)}"
        signature = re.sub(r"\br\.", "results.", signature)
        package, _, module = self.module.partition(".")
        late = f"        from kcluster.{package} import {module}  # noqa: PLC0415\n\n"
        async_prefix = "async " if is_async else ""
        await_prefix = "await " if is_async else ""
        return (
            "    @checked_and_shielded\n"
            f"    {async_prefix}def {name.removeprefix(PREFIX)}{signature}:\n"
            f"        {_docstring(function)}\n"
            f"{late if module.endswith('_operations') else ''}"
            f"        return {await_prefix}self._run({call.format(', '.join(passed))})\n"
        )


def _public_parameters(arguments: ast.arguments) -> str:
    """The parameters of a generator without `self`, as its method has them."""
    text = re.sub(r"^self(, )?", "", ast.unparse(arguments))
    for narrow, wide in WIDER_TYPES.items():
        text = re.sub(narrow, wide, text)
    names = {argument.arg for argument in (*arguments.args, *arguments.kwonlyargs)}
    if "timeout_ms" in names:
        text += f"{'' if arguments.kwonlyargs else ', *'}, timeout: float | None = None"
    return text


def _docstring(function: ast.FunctionDef) -> str:
    """The docstring of a function, with its lines broken for a method."""
    paragraphs = (ast.get_docstring(function) or "").split("\n\n")
    paragraphs[0] = f'"""{paragraphs[0]}'
    paragraphs[-1] += '"""'
    indent = " " * 8
    filled = [
        textwrap.fill(
            paragraph, 100, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False
        )
        for paragraph in paragraphs
    ]
    return "\n\n".join(filled).lstrip()


def _ruff(text: str, path: Path, *command: str) -> str:
    words = [sys.executable, "-m", "ruff", *command, "-q", "--stdin-filename", str(path)]
    return subprocess.check_output(words, input=text, text=True, cwd=ROOT)


def files() -> Iterator[tuple[Path, str]]:
    """Each generated file, and the text that it should have."""
    for name, (module, calls, runner) in CLIENTS.items():
        base_source = Source(f"client.{module}")
        methods = [
            (base_source, name, f"self.{name}({{}})")
            for name in base_source.functions
            if PREFIX in name
        ]
        operations = OPERATIONS if name == "Admin" else {}
        for at, names in operations.items():
            source = Source(f"client_core.{at}")
            methods += [
                (source, name, f"self._run_operation({at}.{name}({{}}))") for name in names.split()
            ]
        imports = {
            line.split()[-1]: line
            for source, _, _ in reversed(methods)
            for line in source.imports()
        }
        for client in (name, f"Async{name}"):
            is_async = client != name
            text = HEAD.format(
                client=client,
                module=module,
                calls=calls,
                runner=runner,
                base="AsyncRunner" if is_async else runner,
                imports="\n".join(imports.values()),
            )
            text += "\n".join(
                at.method(name, call, is_async=is_async) for at, name, call in methods
            )
            file_name = re.sub(r"\B([A-Z])", r"_\1", client).lower()
            path = ROOT / "kcluster" / "client" / "generated" / f"{file_name}.py"
            text = _ruff(text, path, "check", "--fix-only", "--select", "F401,F811,I")
            yield path, _ruff(text, path, "format")


if __name__ == "__main__":
    for path, text in files():
        path.write_text(text)
