"""Apache Kafka's own tools: found, or fetched by Maven from the list in `jars.txt`."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

import pytest

from kcluster.client.transport.connect import parse_bootstrap
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from tests.support.raw_connection import Connection

LIST = Path(__file__).with_name("jars.txt")

POM = """<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>kcluster</groupId><artifactId>test-java</artifactId><version>1</version>
<packaging>pom</packaging><dependencies>{}</dependencies></project>"""

DEPENDENCY = (
    "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"
    "<classifier>{}</classifier></dependency>"
)

LOG4J = """<Configuration><Appenders><Console name="c" target="SYSTEM_ERR"/></Appenders>
<Loggers><Root level="WARN"><AppenderRef ref="c"/></Root></Loggers></Configuration>"""

KEYS = {
    "OffsetCommit": 8,
    "OffsetFetch": 9,
    "JoinGroup": 11,
    "DescribeGroups": 15,
    "ListGroups": 16,
    "DeleteRecords": 21,
    "DescribeLogDirs": 35,
    "DeleteGroups": 42,
    "ElectLeaders": 43,
    "AlterPartitionReassignments": 45,
    "OffsetDelete": 47,
    "DescribeClientQuotas": 48,
    "AlterClientQuotas": 49,
    "ListConfigResources": 74,
}


def coordinates() -> list[str]:
    """`group:artifact:version` of each, and `:classifier` where it has one."""
    lines = (line.strip() for line in LIST.read_text().splitlines())
    return [line for line in lines if line and not line.startswith("#")]


RELEASE = coordinates()[0].rpartition(":")[2]


def pom(coordinates: Iterable[str]) -> str:
    """A file with which Maven copies these jars and what they need."""
    return POM.format(
        "".join(DEPENDENCY.format(*f"{coordinate}:".split(":")[:4]) for coordinate in coordinates)
    )


def jars() -> Path:
    """The folder that has them all. Skips, aloud, where there is no Java, or neither jars nor
    Maven."""
    return fetched(coordinates(), jars_folder())


def jars_folder(suffix: str = f"{RELEASE}-tools") -> Path:
    """The name of a folder has the release, so that no class path has the jars of two."""
    prefix = os.environ.get("KCLUSTER_KAFKA_JARS") or Path.home() / ".cache" / "kafka-peer" / "libs"
    return Path(f"{Path(prefix)}-{suffix}")


def jars_of(release: str, artifacts: Sequence[str], suffix: str = "") -> Path:
    """The folder with these jars of Apache Kafka, what they need, and those for logging."""
    names = [
        coordinate for coordinate in coordinates() if coordinate.startswith("org.apache.logging.")
    ]
    names += [f"org.apache.kafka:{artifact}:{release}" for artifact in artifacts]
    return fetched(names, jars_folder(release + suffix))


def fetched(names: Sequence[str], folder: Path) -> Path:
    """Has Maven copy the jars with these coordinates into `folder`, unless they are there."""
    if shutil.which("java") is None:
        pytest.skip("java is not installed")
    wanted = [folder / f"{'-'.join(coordinate.split(':')[1:])}.jar" for coordinate in names]
    folder.mkdir(parents=True, exist_ok=True)
    # Several workers of pytest-xdist may need the jars at the same time.
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not all(jar.exists() for jar in wanted):
            _copy_with_maven(names, folder)
    return folder


def _copy_with_maven(names: Sequence[str], folder: Path) -> None:
    if shutil.which("mvn") is None:
        pytest.skip(f"{folder} lacks jars, and mvn is not installed")
    file = folder / "pom.xml"
    file.write_text(pom(names))
    copy = ["dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={folder}"]
    subprocess.run(["mvn", "-q", "-B", "-f", str(file), *copy], check=True, timeout=900)


def java(
    main: str,
    *arguments: str,
    heap: str = "256M",
    classes: Path | None = None,
    folder: Path | None = None,
) -> list[str]:
    """Return the command that runs a class of the jars, or of `classes`.

    A tool is named as in `org.apache.kafka.tools`, any other class in full. `folder` replaces the
    jars of `jars.txt`.
    """
    folder = folder or jars()
    log4j = folder / "kcluster-log4j2.xml"
    if not log4j.exists():
        log4j.write_text(LOG4J)
    if not main.startswith(("org.", "kafka.")) and classes is None:
        main = f"org.apache.kafka.tools.{main}"
    path = f"{classes}:{folder}/*" if classes else f"{folder}/*"
    # Tools live for a second or two: the first compiler and the plain collector start sooner.
    options = [f"-Xmx{heap}", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
    log = f"-Dlog4j2.configurationFile={log4j}"
    return ["java", *options, log, "-cp", path, main, *arguments]


def properties(line: str) -> Path:
    """A file with this line, for tools that take a setting in no other way; always the same one
    for the same line."""
    path = jars() / f"kcluster-{line}.properties"
    if not path.exists():
        path.write_text(line)
    return path


def run(tool: str, *arguments: str, timeout_s: float = 120, heap: str = "256M") -> str:
    """Standard output of a tool, which must end with 0."""
    done = subprocess.run(
        java(tool, *arguments, heap=heap),
        capture_output=True,
        text=True,
        timeout=timeout_s,
        check=False,
    )
    assert done.returncode == 0, f"{tool}: {done.stdout}\n{done.stderr}"
    return done.stdout


def refusal(tool: str, *arguments: str, timeout_s: float = 120) -> str:
    """All that a tool says, which need not end with 0: many tools report a refusal and end
    well."""
    done = subprocess.run(
        java(tool, *arguments), capture_output=True, text=True, timeout=timeout_s, check=False
    )
    return done.stdout + done.stderr


def compiled(source: Path, into: Path, folder: Path | None = None) -> Path:
    """Compile a program, and return the folder of its classes.

    `folder` replaces the jars of `jars.txt`. The test is skipped where there is only a Java
    runtime.
    """
    if shutil.which("javac") is None:
        pytest.skip("javac is not installed")
    path = f"{folder or jars()}/*"
    subprocess.run(["javac", "-cp", path, "-d", into, source], check=True, timeout=120)
    return into


def requires(bootstrap: str, *names: str) -> None:
    """Skips, aloud, where the broker does not advertise all of these APIs."""
    with Connection(parse_bootstrap(bootstrap)[0]) as connection:
        answer = connection.ask(ApiVersionsRequest("kcluster", "1"), ApiVersionsResponse)
    served = {api.api_key for api in answer.api_keys}
    wanted = {name: KEYS[name] for name in names}
    if missing := [name for name, key in wanted.items() if key not in served]:
        pytest.skip(f"not served: {', '.join(missing)}")
