"""The advice for a missing extra fits the installer, and keeps what is installed."""

from __future__ import annotations

import importlib.util
import re
import shlex
import sys
import tomllib
from pathlib import Path

import pytest

from kcluster import extras
from kcluster.client.key_stores import _pkcs12
from kcluster.errors import UsageError
from kcluster.processes.check_machine import OK, WARNING, check_dependencies, check_extra
from kcluster.schemas.schema import SchemaType, imported

ROOT = Path(__file__).parent.parent
UV_CONFIG = "home = /usr/bin\nuv = 0.9.0\n"
TLS = "'cryptography>=42'"


class Environment:
    """The files of a virtual environment, and the modules that it lacks."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.python = folder / "bin" / "python"
        self.absent = {"pip", "cryptography", "textual_serve"}
        folder.mkdir(parents=True)

    def write(self, name: str, text: str = "") -> None:
        (self.folder / name).write_text(text)

    def as_uv_tool(self, fields: str, more: str = "") -> None:
        self.write("pyvenv.cfg", UV_CONFIG)
        receipt = f'[tool]\nrequirements = [{{ name = "kcluster", {fields} }}]\n{more}'
        self.write("uv-receipt.toml", receipt)


@pytest.fixture
def environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Environment:
    made = Environment(tmp_path / "venvs" / "tool")
    monkeypatch.setattr(sys, "executable", str(made.python))
    monkeypatch.setattr(
        importlib.util, "find_spec", lambda name: None if name in made.absent else object()
    )
    return made


def advice(extra: str = "tls") -> str:
    with pytest.raises(UsageError, match=f"^TLS needs the extra `{extra}`") as refused:
        extras.require(extra, "TLS")
    return refused.value.hint


def test_the_extras_are_those_of_the_package() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    declared = project["optional-dependencies"]
    own = {name: list(extra.modules) for name, extra in extras.EXTRAS.items()}
    assert own == {name: declared[name] for name in own}
    assert declared["all"] == [line for lines in own.values() for line in lines]
    assert declared.keys() - own.keys() == {"all", "test", "browser", "fuzz"}


def test_no_other_module_advises_an_installer() -> None:
    advises = re.compile(r"pip install|pipx |uv tool")
    found = [
        path.name for path in ROOT.glob("kcluster/**/*.py") if advises.search(path.read_text())
    ]
    assert found == ["extras.py"]


def test_an_environment_gets_the_installer_that_it_has(environment: Environment) -> None:
    assert advice() == f"pip --python {environment.python} install {TLS}"
    environment.write("pyvenv.cfg", UV_CONFIG)
    assert advice() == f"uv pip install --python {environment.python} {TLS}"
    environment.absent.remove("pip")
    assert advice() == f"{environment.python} -m pip install {TLS}"
    environment.write("pipx_metadata.json")
    assert advice().startswith("pipx inject ")


def test_pipx_gets_only_what_is_missing(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    environment.write("pipx_metadata.json")
    assert check_dependencies(["absent>=1", "rich>=1"]).hint == "pipx inject tool 'absent>=1'"
    assert check_dependencies(["rich>=999"]).hint == "pipx inject --force tool 'rich>=999'"
    monkeypatch.setenv("PIPX_GLOBAL_HOME", str(environment.folder.parent.parent))
    assert extras.install_command(["absent"]) == "pipx inject --global tool absent"


@pytest.mark.parametrize(
    ("fields", "more", "arguments"),
    [
        ('directory = "HERE"', "", ["HERE[registry,tls]"]),
        ('path = "HERE", extras = ["test"]', "", ["HERE[registry,test,tls]"]),
        ('editable = "HERE"', "", ["--editable", "HERE[registry,tls]"]),
        ('directory = "HERE"', 'python = "3.13"', ["--python", "3.13", "HERE[registry,tls]"]),
        ('git = "https://example.org/k"', "", ["git+https://example.org/k[registry,tls]"]),
        ('git = "ssh://git@example.org/k?rev=v1"', "", ["git+ssh://git@example.org/k@v1[registry,tls]"]),
    ],
)  # fmt: skip
def test_a_tool_of_uv_is_installed_from_its_source_with_the_extras_that_it_has(
    environment: Environment, fields: str, more: str, arguments: list[str]
) -> None:
    here = str(environment.folder)
    environment.as_uv_tool(fields.replace("HERE", here), more)
    wanted = [each.replace("HERE", here) for each in arguments]
    assert shlex.split(advice()) == ["uv", "tool", "install", *wanted]


@pytest.mark.parametrize(
    ("fields", "more"),
    [
        ('extras = ["web"]', ""),
        ('directory = "/deleted/clone"', ""),
        ('directory = "/" }, { name = "pytest"', ""),
        ('directory = "/"', "[tool.options]\nno-index = true"),
        ('git = "https://example.org/k?subdirectory=a"', ""),
        ("no TOML", ""),
    ],
)
def test_a_tool_of_uv_that_cannot_be_installed_again_gets_only_the_packages(
    environment: Environment, fields: str, more: str
) -> None:
    environment.as_uv_tool(fields, more)
    assert advice() == f"uv pip install --python {environment.python} {TLS}"


def test_schemas_and_key_stores_give_the_same_advice(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    environment.absent.add("jsonschema")
    monkeypatch.setitem(sys.modules, "kcluster.schemas.json_validation", None)
    monkeypatch.setitem(sys.modules, "cryptography.hazmat.primitives", None)
    with pytest.raises(UsageError) as schema:
        imported(SchemaType.JSON, "json_validation")
    with pytest.raises(UsageError) as store:
        _pkcs12(Path("a.p12"), b"0", "")
    assert (schema.value.hint, store.value.hint) == (advice("registry"), advice("tls"))


def test_doctor_warns_of_a_missing_extra(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert check_extra("tls").verdict == OK
    monkeypatch.setitem(extras.EXTRAS, "tls", extras.Extra("TLS", {"absent>=1": "absent"}))
    environment.as_uv_tool('directory = "/"')
    found = check_extra("tls")
    assert (found.verdict, found.text) == (WARNING, "tls, for TLS: absent is missing")
    assert found.hint == "uv tool install '/[registry,tls,web]'"
