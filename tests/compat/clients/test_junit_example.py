"""`examples/java` gives tests with JUnit a cluster, and the guide to it works as it is written.

The Spring Boot application runs with the JUnit of Spring Boot. The tests of
`java/ExampleChecks.java` have nothing but the oldest JUnit that the extension supports.
"""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path

import pytest

from tests.compat.clients import examples, install
from tests.compat.clients.releases import Release
from tests.compat.java.tools import pom
from tests.support import project_places

pytestmark = [
    pytest.mark.compat(target="clients"),
    pytest.mark.timeout(install.INSTALL_S),
    pytest.mark.usefixtures("live_home"),
]

EXTENSION = examples.EXAMPLES / "java" / "src" / "test" / "java" / "kcluster" / "Kcluster.java"
JUNIT = Release(
    "JUnit",
    "5.9.3",
    "java/ExampleChecks.java",
    ("org.junit.platform:junit-platform-console-standalone:1.9.3",),
)
MAVEN = ("mvn", "-B", "--no-transfer-progress")
GRADLE_TEST = ("gradle", "--no-daemon", "--console=plain", "test")
TESTS = Path("src/test/java")
SETTINGS = Path("src/main/resources/application.properties")
LOST_INVOICE = "expected: <[Invoice[order=5, cents=800]]> but was: <[]>"
LAUNCHER = "org.junit.platform.console.ConsoleLauncher"
PARALLEL = tuple(
    f"--config=junit.jupiter.execution.parallel.{setting}"
    for setting in (
        "enabled=true",
        "mode.default=concurrent",
        "config.strategy=fixed",
        "config.fixed.parallelism=4",
    )
)
JUPITER = "org.junit.jupiter:junit-jupiter:5.13.4:test"
PLUGINS = """<build><plugins>
<plugin><artifactId>maven-compiler-plugin</artifactId><version>3.16.0</version></plugin>
<plugin><artifactId>maven-surefire-plugin</artifactId><version>3.1.2</version></plugin>
</plugins></build>"""
ONE_BROKER_TEST = """
import static org.junit.jupiter.api.Assertions.assertEquals;

@kcluster.Kcluster.Enabled(reset = false)
class ShopTest {
    static final String ADDRESS = System.getProperty("KAFKA_BOOTSTRAP_SERVERS");

    @org.junit.jupiter.api.Test
    void hasOneBrokerOfItsOwn(kcluster.Kcluster cluster) {
        assertEquals(cluster.bootstrap(), ADDRESS);
        assertEquals(1, ADDRESS.split(",").length);
        cluster.run("topic", "create", "orders");
    }
}
"""
PRINT_TOPICS = """
@kcluster.Kcluster.Enabled
class TopicsTest {
    @org.junit.jupiter.api.Test
    void printsTopics(kcluster.Kcluster cluster) {
        System.out.println(cluster.run("topic", "ls"));
    }
}
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    install.need("java", "javac", "mvn")
    return examples.copy("java", tmp_path)


@pytest.fixture(scope="module")
def classes(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The class path of the checks. The extension has to compile without a warning."""
    install.need("java", "javac", "mvn")
    cache = install.folder_of(JUNIT)
    made = tmp_path_factory.mktemp("classes")
    if not (cache / "done").exists():
        (cache / "pom.xml").write_text(pom(JUNIT.packages))
        install.run([*MAVEN, "dependency:copy-dependencies", "-DoutputDirectory=jars"], cache)
        (cache / "done").touch()
    path = f"{cache}/jars/*{os.pathsep}{made}"
    options = ["--release", "17", "-Xlint:all", "-Werror", "-cp", path, "-d", str(made)]
    install.run(["javac", *options, str(EXTENSION), str(install.PROGRAMS / JUNIT.program)], made)
    return path


def checks(classes: str, name: str) -> list[str]:
    """The command for the classes of `java/ExampleChecks.java` whose names begin like this."""
    names = re.findall(rf"static class ({name}\w*)", (install.PROGRAMS / JUNIT.program).read_text())
    selected = [f"--select-class=ExampleChecks${class_name}" for class_name in names]
    return ["java", "-cp", classes, LAUNCHER, "--disable-ansi-colors", *selected]


def counts(text: str) -> tuple[int, int]:
    """How many tests have passed, and how many have failed, by the summary of JUnit's launcher."""
    passed, failed = re.findall(r"(\d+) tests (?:successful|failed)", text)
    return int(passed), int(failed)


def write_source(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def write_module(folder: Path, name: str, settings: str, *dependencies: str) -> None:
    """Write a `pom.xml`. Each dependency is `group:artifact:version:scope`."""
    element = (
        "<dependency><groupId>{}</groupId><artifactId>{}</artifactId>"
        "<version>{}</version><scope>{}</scope></dependency>"
    )
    listed = "".join(element.format(*dependency.split(":")) for dependency in dependencies)
    write_source(
        folder / "pom.xml",
        "<project><modelVersion>4.0.0</modelVersion>"
        f"<groupId>shop</groupId><artifactId>{name}</artifactId><version>1</version>"
        f"{settings}<dependencies>{listed}</dependencies></project>",
    )


def test_the_file_to_copy_is_short() -> None:
    examples.check_is_short(EXTENSION)


@pytest.mark.parametrize("is_below_run", [False, True], ids=["alone", "below-run"])
def test_the_example_passes_with_one_context(folder: Path, is_below_run: bool) -> None:
    text = examples.check_passes([*MAVEN, "test"], folder, is_below_run=is_below_run)
    assert "Tests run: 4, Failures: 0, Errors: 0, Skipped: 0" in text
    assert examples.spring_starts(text) == 1
    assert "events since" not in text


def test_the_example_passes_as_an_ide_runs_it(folder: Path) -> None:
    """An IDE starts JUnit's launcher without Maven, and may have another PATH and directory."""
    console = "<groupId>org.junit.platform</groupId><artifactId>junit-platform-console</artifactId>"
    added = f"<dependencies><dependency>{console}</dependency>"
    examples.replace_in(folder / "pom.xml", "<dependencies>", added)
    listing = ["dependency:build-classpath", "-Dmdep.outputFile=jars.txt"]
    install.run([*MAVEN, "test-compile", *listing], folder)
    path = os.pathsep.join(["classes", "test-classes", (folder / "jars.txt").read_text()])
    command = [str(shutil.which("java")), "-cp", path, LAUNCHER, "execute"]
    exit_code, text = examples.run(
        [*command, "--select-class=billing.BillingTest"],
        folder / "target",
        PATH=os.defpath,
        KCLUSTER_BIN=str(shutil.which("kcluster")),
    )
    assert (exit_code, counts(text)) == (0, (4, 0))


def test_the_example_fails_with_the_report_when_the_service_loses_records(folder: Path) -> None:
    examples.replace_in(folder / SETTINGS, "acks=all", "acks=1")
    text = examples.check_fails([*MAVEN, "test"], folder)
    assert "Tests run: 4, Failures: 1, Errors: 0, Skipped: 0" in text
    assert re.search(rf"noInvoiceIsLostWhenTheLeaderDies:\d+ {re.escape(LOST_INVOICE)}", text)
    assert "events since" in text


def test_surefire_2_22_shows_the_report(folder: Path) -> None:
    """That release leaves suppressed exceptions out of its stack traces."""
    shutil.rmtree(folder / "src")
    (folder / TESTS).mkdir(parents=True)
    for source in (EXTENSION, install.PROGRAMS / JUNIT.program):
        shutil.copy(source, folder / TESTS)
    shutil.copy(install.PROGRAMS / "java" / "surefire-2.22.xml", folder / "pom.xml")
    text = examples.check_shows_the_report([*MAVEN, "test", "-Dtest=ExampleChecks$Fails"], folder)
    assert "surefire-plugin:2.22.2:test" in text


def test_spring_passes_with_resets_if_each_test_has_a_new_context(folder: Path) -> None:
    shutil.copy(install.PROGRAMS / "java" / "SpringChecks.java", folder / TESTS / "billing")
    text = examples.check_passes([*MAVEN, "test", "-Dtest=SpringChecks$NewContexts"], folder)
    assert "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0" in text
    assert examples.spring_starts(text) == 2
    assert "kcluster: warning" not in text


def test_a_reset_warns_about_the_consumer_of_a_cached_context(folder: Path) -> None:
    shutil.copy(install.PROGRAMS / "java" / "SpringChecks.java", folder / TESTS / "billing")
    text = examples.check_passes([*MAVEN, "test", "-Dtest=SpringChecks$CachedContext"], folder)
    assert "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0" in text
    [warning] = re.findall(r"kcluster: warning: .*", text)
    assert re.search(r"still connected: .*consumer-billing-1.*\(reset = false\)", warning)


def test_a_test_for_embedded_kafka_passes_with_the_changes_of_the_guide(folder: Path) -> None:
    artifact = (
        "<groupId>org.springframework.kafka</groupId><artifactId>spring-kafka-test</artifactId>"
    )
    added = f"<dependencies><dependency>{artifact}</dependency>"
    examples.replace_in(folder / "pom.xml", "<dependencies>", added)
    (folder / "kcluster.toml").write_text(examples.block_under("Replace `@EmbeddedKafka`"))
    shutil.copy(install.PROGRAMS / "java" / "FormerlyEmbeddedTest.java", folder / TESTS / "billing")
    text = examples.check_passes([*MAVEN, "test", "-Dtest=FormerlyEmbeddedTest"], folder)
    assert "Tests run: 4, Failures: 0, Errors: 0, Skipped: 0" in text


@pytest.mark.parametrize("levels", [("source", "target"), ("release",)], ids=["source", "release"])
def test_a_project_for_java_11_passes_with_the_properties_of_the_guide(
    tmp_path: Path, levels: tuple[str, ...]
) -> None:
    install.need("java", "javac", "mvn")
    older = "".join(f"<maven.compiler.{name}>11</maven.compiler.{name}>" for name in levels)
    write_module(tmp_path, "shop", f"<properties>{older}</properties>{PLUGINS}", JUPITER)
    write_source(tmp_path / "src/main/java/Shop.java", "class Shop {}")
    write_source(tmp_path / TESTS / "kcluster/Kcluster.java", EXTENSION.read_text())
    write_source(tmp_path / TESTS / "ShopTest.java", ONE_BROKER_TEST)
    (tmp_path / "kcluster.toml").write_text(examples.block_under("Replace Testcontainers"))
    assert "text blocks are not supported" in examples.check_fails([*MAVEN, "test"], tmp_path)
    added = f"<properties>{examples.block_under('Maven')}"
    examples.replace_in(tmp_path / "pom.xml", "<properties>", added)
    assert "Tests run: 1, Failures: 0" in examples.check_passes([*MAVEN, "test"], tmp_path)
    major_version = (tmp_path / "target/classes/Shop.class").read_bytes()[7]
    assert major_version == 55  # This is Java 11 (The Java Virtual Machine Specification, 4.1).


def test_the_nearest_toml_file_is_used(classes: str, tmp_path: Path) -> None:
    write_source(tmp_path / "TopicsTest.java", PRINT_TOPICS)
    install.run(["javac", "-cp", classes, "TopicsTest.java"], tmp_path)
    path = f"{classes}{os.pathsep}{tmp_path}"
    command = ["java", "-cp", path, LAUNCHER, "--select-class=TopicsTest"]
    project_places.check_each_place(tmp_path, lambda place: examples.check_passes(command, place))


def test_two_modules_share_one_copy_of_the_extension(tmp_path: Path) -> None:
    install.need("java", "javac", "mvn")
    names = ("orders", "billing", "support")
    modules = "".join(f"<module>{name}</module>" for name in names)
    write_module(tmp_path, "shop", f"<packaging>pom</packaging><modules>{modules}</modules>")
    (tmp_path / "kcluster.toml").write_text(examples.block_under("Replace Testcontainers"))
    settings = (
        f"<properties><maven.compiler.release>17</maven.compiler.release></properties>{PLUGINS}"
    )
    api = "org.junit.jupiter:junit-jupiter-api:5.13.4:compile"
    write_module(tmp_path / "support", "support", settings, api)
    write_source(tmp_path / "support/src/main/java/kcluster/Kcluster.java", EXTENSION.read_text())
    for name in names[:2]:
        write_module(tmp_path / name, name, settings, JUPITER, "shop:support:1:test")
        write_source(tmp_path / name / TESTS / "ShopTest.java", ONE_BROKER_TEST)
    text = examples.check_passes([*MAVEN, "test"], tmp_path)
    assert text.count("Tests run: 1, Failures: 0, Errors: 0, Skipped: 0\n") == 2


def test_gradle_passes_and_runs_the_tests_again_for_a_new_kcluster_toml(folder: Path) -> None:
    install.need("gradle")
    assert examples.spring_starts(examples.check_passes(GRADLE_TEST, folder)) == 1
    results = (folder / "build/test-results/test/TEST-billing.BillingTest.xml").read_text()
    assert 'tests="4" skipped="0" failures="0" errors="0"' in results
    (folder / "kcluster.toml").write_text("[topics.orders\n")
    assert "kcluster could not start a cluster" in examples.check_fails(GRADLE_TEST, folder)


def test_gradle_shows_the_report(folder: Path) -> None:
    install.need("gradle")
    examples.replace_in(folder / SETTINGS, "acks=all", "acks=1")
    text = examples.check_fails([*GRADLE_TEST, "--tests", "*.noInvoiceIsLost*"], folder)
    assert LOST_INVOICE in text
    assert "events since" in text


def test_maven_shows_the_hint_when_the_command_is_missing(folder: Path) -> None:
    examples.check_says_how_to_install([*MAVEN, "test"], folder)


@pytest.mark.parametrize("options", [(), PARALLEL], ids=["one-by-one", "parallel"])
def test_each_test_has_a_clean_cluster_for_itself(
    classes: str, folder: Path, options: tuple[str, ...]
) -> None:
    text = examples.check_passes([*checks(classes, "Passes"), *options], folder / "src")
    assert counts(text) == (9, 0)


def test_the_wait_for_other_tests_does_not_count_for_a_timeout(classes: str, folder: Path) -> None:
    assert counts(examples.check_passes([*checks(classes, "Queue"), *PARALLEL], folder)) == (4, 0)


def test_a_skipped_test_leaves_nothing_to_the_next_one(classes: str, folder: Path) -> None:
    assert counts(examples.check_passes(checks(classes, "Skips"), folder)) == (4, 0)


def test_a_failed_command_fails_its_test_with_the_error_and_the_report(
    classes: str, folder: Path
) -> None:
    text = examples.check_shows_the_report(checks(classes, "Fails"), folder)
    assert re.search(r"kcluster kill-broker 9: exit code 4\n.*broker 9", text)


def test_each_test_shows_why_the_cluster_cannot_start(classes: str, folder: Path) -> None:
    (folder / "kcluster.toml").write_text("[topics.orders\n")
    text = examples.check_fails(checks(classes, "PassesWithEachMethod"), folder)
    assert counts(text) == (0, 3)
    assert re.search(r"kcluster could not start a cluster: exit code \d+\n.*kcluster.toml", text)


def test_the_next_test_gets_a_new_cluster_after_one_has_died(classes: str, folder: Path) -> None:
    text = examples.check_fails(checks(classes, "Death"), folder)
    assert counts(text) == (1, 1)
    assert "kcluster heal: the cluster has ended" in text


def test_a_timeout_during_a_command_gets_the_report_and_spares_the_next_test(
    classes: str, folder: Path
) -> None:
    text = examples.check_fails(checks(classes, "Late"), folder)
    assert counts(text) == (1, 1)
    assert "timed out after 1 second" in text
    assert "orders-0: leader" in text


@pytest.mark.parametrize("options", [(), PARALLEL], ids=["one-by-one", "parallel"])
def test_a_kept_cluster_is_ready_before_the_class_and_is_only_repaired(
    classes: str, folder: Path, options: tuple[str, ...]
) -> None:
    text = examples.check_passes([*checks(classes, "Keeps"), *options], folder)
    assert counts(text) == (5, 0)


def test_classes_of_both_modes_share_one_cluster(classes: str, folder: Path) -> None:
    order = "junit.jupiter.testclass.order.default=org.junit.jupiter.api.ClassOrderer$ClassName"
    text = examples.check_passes([*checks(classes, "Mixed"), f"--config={order}"], folder)
    assert counts(text) == (2, 0)
    assert "warning" not in text


def test_a_nested_class_cannot_have_another_mode(classes: str, folder: Path) -> None:
    text = examples.check_fails(checks(classes, "Contradicts"), folder)
    assert "must have the same value of reset" in text


def test_a_kept_cluster_that_has_died_is_not_replaced(classes: str, folder: Path) -> None:
    text = examples.check_fails(checks(classes, "KeptDeath"), folder)
    assert counts(text) == (0, 2)
    assert "kcluster repair: the cluster has ended" in text


def test_a_class_that_is_skipped_needs_no_kcluster(classes: str, folder: Path) -> None:
    missing = str(folder / "missing")
    assert examples.run(checks(classes, "Skipped"), folder, KCLUSTER_BIN=missing).exit_code == 0


def test_nothing_is_left_after_a_kill_of_the_tests(classes: str, folder: Path) -> None:
    examples.check_a_kill_leaves_nothing(checks(classes, "Held"), folder)


def test_the_guide_leads_from_an_empty_folder_to_a_passing_test(tmp_path: Path) -> None:
    install.need("java", "javac", "mvn")
    examples.follow_the_guide("Java", tmp_path)
    report = tmp_path / "target" / "surefire-reports" / "shop.ShopTest.txt"
    assert "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0" in report.read_text()
