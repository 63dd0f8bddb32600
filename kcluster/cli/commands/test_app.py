"""`kcluster test-app`: find out whether a program loses, duplicates or reorders records."""

from __future__ import annotations

import enum
import signal
from contextlib import closing, suppress
from typing import TYPE_CHECKING

import typer

from kcluster.basics.command_hints import runnable
from kcluster.basics.signals import ENDING_SIGNALS
from kcluster.cli.commands.run import require_executable
from kcluster.cli.framework import output
from kcluster.cli.framework import start_options as start
from kcluster.cli.framework.options import parse_duration_ms
from kcluster.cli.framework.parameters import argument, flag, option
from kcluster.cli.framework.signal_handlers import handle_signals
from kcluster.cluster import starting
from kcluster.cluster.spec import ClusterSpec, parse_topic_option
from kcluster.errors import EXIT_CHECK_FAILED, EXIT_UNHEALTHY, InvalidInput, UsageError

if TYPE_CHECKING:
    from kcluster.tools.trials.report import Report

app = typer.Typer()

EXIT_CODES = {"ok": 0, "broken": EXIT_CHECK_FAILED, "incomplete": EXIT_UNHEALTHY}


class ExpectedGuarantee(enum.StrEnum):
    AT_LEAST_ONCE = "at-least-once"
    EXACTLY_ONCE = "exactly-once"


class ReportFormat(enum.StrEnum):
    TABLE = "table"
    WIDE = "wide"
    JSON = "json"
    JUNIT = "junit"
    HTML = "html"


@app.command(name="test-app", context_settings={"allow_interspersed_args": False})
def test_app(
    context: typer.Context,
    program: list[str] = argument("COMMAND...", "The program and its arguments."),
    input: list[str] | None = option(
        "-i, --input TOPIC=FILE",
        "Records for a topic that the program reads: one value in each line, or lines as kcluster"
        " consume -o jsonl prints them. TOPIC=lines:FILE and TOPIC=jsonl:FILE name the format."
        " A file has 10 to 20,000 records, and at most 16 MiB. They replace the topic's records in"
        " kcluster.toml. Can be repeated. With --feed, only FILE.",
    ),
    expect: ExpectedGuarantee = option(
        "--expect", "The program's guarantee.", ExpectedGuarantee.AT_LEAST_ONCE
    ),
    strict: bool = flag("--strict", "Fail at warnings, too."),
    fail_on: list[str] | None = option(
        "--fail-on KIND",
        "Fail at this kind of warning, too: stuck, crash-loop, rebalance-exit, dead-letters,"
        " duplicates, wrong-totals, reordered, stale or aborted-processed. Can be repeated.",
    ),
    trial: list[str] | None = option("--trial NAME", "Run only this trial; can be repeated."),
    keep: bool = flag(
        "--keep",
        "Leave the cluster of --trial running, for kcluster top. The program's output is in"
        " logs/program-1.log in the cluster's directory. The histories of all runs are kept too.",
    ),
    lookup: list[str] | None = option(
        "--lookup TOPIC=FILE",
        "Records for a topic that is written before the program starts, as for --input. They"
        " replace the topic's records in kcluster.toml.",
    ),
    results: list[str] | None = option(
        "--results TOPIC", "Compare only this topic, not all that get results; can be repeated."
    ),
    last_value: list[str] | None = option(
        "--last-value TOPIC", "Compare only the last value of each key in this topic."
    ),
    ignore: list[str] | None = option(
        "--ignore FIELD",
        "Do not compare this field, such as value.attempt, 'header retries' or the column"
        " orders.updated_at; can be repeated. The name of a table leaves out that table. A"
        " field that varies without faults, such as a time, needs no option: it only has to be"
        " set.",
    ),
    postgres: list[str] | None = option(
        "--postgres NAME[:PORT]",
        "Variable with the address of a PostgreSQL database, in a form that --dependency takes."
        " Each run gets a copy of the database, whose tables are results, and the trials make it"
        " fail through a proxy. Warning: if the program takes the address from a file or from its"
        " code, it writes to your real database. The test does not pass if kcluster sees a write"
        " there, but it cannot see all of them. The database must have no session at the start, and"
        " at most 256 MiB. The user must own it and have CREATEDB. What the address omits comes"
        " from PGDATABASE, PGUSER, PGPASSWORD and ~/.pgpass. For a server on another machine, add"
        " its host, as in DATABASE_URL@db.example.com. Can be repeated.",
    ),
    state: str = option(
        "--state COMMAND",
        "Shell command that prints the results in a database without --postgres, one in each line."
        " Leave out columns that the database generates, such as serial ids.",
        "",
    ),
    reset: str = option(
        "--reset COMMAND",
        "Shell command that deletes the results of --state before each run. Runs are then serial,"
        " unless each --dependency has {run} in its variables. A database file that the program"
        " creates in its working directory needs no reset, and neither does --postgres.",
        "",
    ),
    dependency: list[str] | None = option(
        "--dependency NAME[:PORT]",
        "Variable with the URL, connection string or HOST:PORT of a database or an HTTP service"
        " that the trials make fail, or two variables with its host and its port, as in"
        " DB_HOST:DB_PORT. The program gets the address of a proxy in its place, on PORT if that is"
        " a number. {run} in the address, or in a variable such as DB_NAME beside such a pair,"
        " becomes the number of the run, and then also in the commands. Can be repeated.",
    ),
    http_sink: list[str] | None = option(
        "--http-sink NAME[:PORT]",
        "Variable that gets the URL of an HTTP service of kcluster. The requests that it accepts"
        " are results, and the trials make it fail. Can be repeated.",
    ),
    break_command: str = option(
        "--break COMMAND",
        "Shell command that makes a dependency without an address fail, such as SQLite or a file.",
        "",
    ),
    repair: str = option(
        "--repair COMMAND", "Shell command that undoes --break. It also runs after Ctrl-C.", ""
    ),
    feed: str = option(
        "--feed COMMAND",
        "Shell command that gives the program one record of --input, which it reads from standard"
        " input; the key is in KCLUSTER_KEY. Exit code 0 says that the program has acknowledged"
        " the record.",
        "",
    ),
    timeout: str = option(
        "--timeout TIME",
        "Longest time for the program to start, to commit again, or to bring a new result.",
        "75s",
    ),
    settle: str = option(
        "--settle TIME",
        "Results are complete when none has come for this time. Missing results get 30 s more, or"
        " this time if it is longer. Raise it for a program that writes results long after it has"
        " committed their input.",
        "2s",
    ),
    refuse_for: str | None = option(
        "--refuse-for TIME",
        "Longest time for which the trial refuse lets a write fail. The default is 40s, except that"
        " one request to each target keeps failing for 20 attempts, or at most 3m.",
    ),
    jobs: int | None = option(
        "-j, --jobs N",
        "Number of runs at once. By default, what memory, processors, the limit of open files and"
        " the free connections of --postgres allow. With a fixed port, or with --reset and no"
        " {run}, only one runs at a time.",
        min=1,
    ),
    brokers: start.Brokers = None,
    topic: start.NewTopics = None,
    env: start.Variables = None,
    port: start.Port = None,
    host: start.Host = None,
    advertise: start.AdvertisedHost = None,
    first_id: start.FirstId = None,
    like_kafka: start.LikeKafka = None,
    racks: start.Racks = None,
    tls: start.Tls = None,
    auth: start.Auth = None,
    acls: start.Acls = None,
    schema_registry: start.SchemaRegistry = None,
    schemas: start.Schemas = None,
    config: start.BrokerConfigs = None,
    output_format: ReportFormat = option(
        "-o, --output",
        "Output format: text, JSON, JUnit XML, or a page with a timeline.",
        ReportFormat.TABLE,
    ),
) -> int:
    """Test whether a program loses or duplicates records.

    The program runs twice without faults, which shows its results. Then it runs once for each
    trial, on a new cluster. A trial triggers one failure of the program, the brokers or a
    dependency at the worst moment. The program finds the cluster in KAFKA_BOOTSTRAP_SERVERS, and
    needs no change. See docs/guides/test-app.md in kcluster's repository.

    The exit code is 11 if the expectation is broken, and 10 if there is no verdict. A lost record
    breaks at-least-once. Duplicates, wrong totals and processed records of aborted transactions
    also break exactly-once. Other findings are warnings. A trial that could not have shown a loss,
    whose results were not compared, or that has results which no input explains, has not passed.
    With -o wide, each finding is explained, and each trial and each gap is listed.

    The clusters take the options of `kcluster run`, and the program gets the same variables. By
    default, topics have 2 partitions, and min.insync.replicas is 2. Each instance of the program
    has its own directory, TMPDIR and java.io.tmpdir, and a free port in PORT unless that is set.
    The shell commands of the options get the same directory and variables, but the real address of
    each dependency. For --postgres, they get an address of the run's copy.

    \b
    kcluster test-app --input in=orders.jsonl -- python app.py
    kcluster test-app -i in=orders.jsonl --postgres DATABASE_URL -- python storing.py
    kcluster test-app -i in=orders.jsonl --expect exactly-once -o junit -- java -jar app.jar
    kcluster test-app -i in=orders.jsonl --http-sink WEBHOOK_URL -- node notify.js
    kcluster test-app -i in=orders.jsonl --trial hold-one --keep -- python app.py
    """
    from kcluster.tools.trials.engine import Interrupted, run_test_plan
    from kcluster.tools.trials.plan import EXAMPLE, TrialPlan

    require_executable(program, EXAMPLE)
    output.be_quiet_if(output_format is ReportFormat.JSON)
    plan = TrialPlan(
        program=program,
        inputs=_parse_topic_files("--input", input, has_topics=not feed),
        expect="exactly-once" if expect is ExpectedGuarantee.EXACTLY_ONCE else "at-least-once",
        strict=strict,
        fail_on=fail_on or (),
        trials=trial or (),
        lookups=_parse_topic_files("--lookup", lookup, has_topics=True),
        outputs=results or (),
        last_value=last_value or (),
        ignore=ignore or (),
        feed=feed,
        state=state,
        reset=reset,
        postgres=postgres or (),
        dependencies=dependency or (),
        http_sinks=http_sink or (),
        break_command=break_command,
        repair_command=repair,
        topics=[parse_topic_option(text) for text in topic or []],
        env=env or (),
        cluster=start.cluster_arguments(context),
        timeout=parse_duration_ms(timeout) / 1000,
        settle=parse_duration_ms(settle) / 1000,
        refuse_for=None if refuse_for is None else parse_duration_ms(refuse_for) / 1000,
        jobs=jobs,
        keep=keep,
    )
    try:
        with handle_signals(ENDING_SIGNALS, signal.default_int_handler):
            report = run_test_plan(plan, output.note, output.warning)
    except Interrupted as interrupt:
        _print_report(interrupt.report, output_format)
        raise
    if report.histories_file:
        output.note(f"for a bug report, the histories of all runs are in {report.histories_file}")
    _print_report(report, output_format)
    for result in report.trials:
        if result.cluster:
            _restart_kept_cluster(result.cluster)
    return EXIT_CODES[report.verdict]


def _parse_topic_files(name: str, texts: list[str] | None, *, has_topics: bool) -> dict[str, str]:
    """Parse the TOPIC=FILE values of the option `name`, and return the file of each topic."""
    files: dict[str, str] = {}
    for text in texts or ():
        topic, equals, file = text.partition("=") if has_topics else (text, "=", text)
        if not (topic and equals and file) or topic in files:
            why = f"topic {topic} has a file already" if topic in files else "it is not TOPIC=FILE"
            raise InvalidInput(f"{name} cannot be {text!r}", why, f"{name} in=orders.jsonl")
        files[topic] = file
    return files


def _print_report(report: Report, output_format: ReportFormat) -> None:
    from kcluster.tools.trials.printing import report_formats, report_text

    match output_format:
        case ReportFormat.JSON:
            output.print_json(report)
        case ReportFormat.JUNIT:
            output.print_document(report_formats.junit_document(report))
        case ReportFormat.HTML:
            output.print_document(report_formats.html_document(report))
        case _:
            is_wide = output_format is ReportFormat.WIDE
            lines = list(report_text.report_lines(report, is_wide=is_wide))
            conclusion = report_formats.verdict_sentence(report)
            lines = [*lines, conclusion] if report.trials else [conclusion, *lines]
            for line in lines:
                output.print_line(line)


def _restart_kept_cluster(name: str) -> None:
    """Start the cluster of a trial again, in the background."""
    from kcluster.processes.launch import SupervisorProcess

    command = "up"
    with closing(SupervisorProcess()) as launch, suppress(UsageError):
        spec = ClusterSpec(
            name=name, reader="up", warn=output.note, file=False, ephemeral=False, detached=True
        )
        starting.start(spec, launch, lambda _: None)
        command = "top"
    output.note(f"cluster {name} is kept; see it with {runnable(f'kcluster {command} -c {name}')}")
    output.note(f"to delete it: {runnable(f'kcluster purge -c {name}')}")
