package kcluster;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.*;
import java.lang.annotation.*;
import java.lang.reflect.Modifier;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.*;
import java.util.stream.*;
import org.junit.jupiter.api.extension.*;
import org.junit.jupiter.api.parallel.ResourceLock;

/**
 * Gives a test a Kafka-compatible cluster that it can break. Copy this file into your project; it
 * needs only Java 17, JUnit 5.9 or newer, and the program kcluster. The tests of a JVM share one
 * cluster, which ends with the JVM because its standard input closes then.
 */
public final class Kcluster {
    /** Each test of the class finds the cluster reset, and may have a parameter of type Kcluster. */
    @Target(ElementType.TYPE) @Retention(RetentionPolicy.RUNTIME) @Inherited
    @ExtendWith(Callbacks.class) @ResourceLock("kcluster") // The lock lets parallel tests take turns.
    public @interface Enabled {}

    private static final String INSTALL_HINT = """
        To install kcluster, run this in a clone of its repository:
            uv tool install ".[all]"
        The package of that name on PyPI is another project.
        If the program is not on the PATH of the tests, set KCLUSTER_BIN to its full path.""";
    /** A cluster is replaced if a reset or a report, with any command before it, takes longer. */
    private static final long OWN_COMMAND_S = 60, END_S = 10;
    private static final Pattern FIELD =
        Pattern.compile("\"(\\w+)\": ?(?:\"((?:[^\"\\\\]++|\\\\.)*+)\"|(-?\\d+))");
    private static final Pattern ESCAPE = Pattern.compile("\\\\(?:u(.{4})|(.))");

    private final Process process;
    private final Future<byte[]> stderr;
    private final String firstLine;
    /** This thread reads every response, also if a timeout has interrupted the test that waits. */
    private final ExecutorService commands = daemonThread();

    /** Returns the name, with which `kcluster top -c NAME` shows the cluster. */
    public String name() { return fields(firstLine).get("name"); }

    /** Returns the addresses of the brokers, as host:port,host:port. */
    public String bootstrap() { return fields(firstLine).get("bootstrap"); }

    /** Returns the variables by which a service finds the cluster. They are system properties too. */
    public Map<String, String> environment() { return fields(firstLine.split("\"environment\":")[1]); }

    /** Runs any command, such as run("produce", "orders", "book"), and returns its output. */
    public String run(String... words) { return ask(Long.MAX_VALUE, words); }

    /** Runs `kcluster kill-broker`, as in kill("--leader-of", "orders-0", "--wait", "elected"). */
    public void kill(String... words) { run(join("kill-broker", words)); }

    /** Runs `kcluster fault`, as in fault("link", "1-2"), and returns the number of the fault. */
    public String fault(String... words) {
        return fields(run(join("fault", words, "-o", "json"))).getOrDefault("number", "");
    }

    /** Ends the faults with these numbers, or all faults. */
    public void heal(String... numbers) { run(join("heal", numbers)); }

    /** Runs `kcluster clock`, as in clock("advance", "8d"). Later tests keep the new time. */
    public void clock(String... words) { run(join("clock", words)); }

    /** Runs `kcluster wait`, as in wait("group", "billing", "--no-lag"). */
    public void wait(String... words) { run(join("wait", words)); }

    private Kcluster() throws IOException {
        var program = System.getenv().getOrDefault("KCLUSTER_BIN", "");
        var directory = new File("").getAbsoluteFile();
        while (directory != null && !new File(directory, "kcluster.toml").exists()) {
            directory = directory.getParentFile();
        }
        try {
            var words = List.of(program.isEmpty() ? "kcluster" : program, "up", "--ephemeral", "--attached");
            process = new ProcessBuilder(words).directory(directory).start();
        } catch (IOException error) {
            throw new IOException(error.getMessage() + "\n" + INSTALL_HINT);
        }
        stderr = daemonThread().submit(process.getErrorStream()::readAllBytes);
        firstLine = process.inputReader(UTF_8).readLine();
        if (firstLine == null) throw new IOException("kcluster could not start a cluster: " + end());
        environment().forEach(System::setProperty);
    }

    private String ask(long timeoutS, String... words) {
        var shown = "kcluster " + String.join(" ", words) + ": ";
        var line = Stream.of(words).map(Kcluster::quoted).collect(Collectors.joining(",", "[", "]\n"));
        Map<String, String> response;
        try {
            response = fields(commands.submit(() -> {
                process.getOutputStream().write(line.getBytes(UTF_8));
                process.getOutputStream().flush();
                return Objects.requireNonNull(process.inputReader(UTF_8).readLine());
            }).get(timeoutS, SECONDS));
        } catch (InterruptedException error) {
            throw new AssertionError(shown + "the test was interrupted", error);
        } catch (TimeoutException error) {
            throw new AssertionError(shown + "no response came, so the cluster was ended: " + end());
        } catch (ExecutionException error) {
            throw new AssertionError(shown + "the cluster has ended: " + end());
        }
        if ("0".equals(response.get("exit_code"))) return response.get("stdout");
        throw new AssertionError(shown + "exit code " + response.get("exit_code") + "\n" + response.get("stderr"));
    }

    /** Ends the cluster, and says how its process has ended. */
    private String end() {
        try { process.getOutputStream().close(); } catch (IOException hasEndedAlready) { }
        try {
            if (!process.waitFor(END_S, SECONDS)) process.destroyForcibly();
            return "exit code " + process.waitFor() + "\n" + new String(stderr.get(END_S, SECONDS), UTF_8);
        } catch (InterruptedException | ExecutionException | TimeoutException error) {
            return error.toString();
        }
    }

    /** Returns the first string or integer of each name in a JSON text, at any depth. */
    private static Map<String, String> fields(String json) {
        return FIELD.matcher(json).results().collect(Collectors.toMap(field -> field.group(1),
            field -> field.group(2) == null ? field.group(3) : unescaped(field.group(2)), (first, later) -> first));
    }

    private static String unescaped(String text) {
        return ESCAPE.matcher(text).replaceAll(found -> Matcher.quoteReplacement(found.group(1) != null
            ? Character.toString(Integer.parseInt(found.group(1), 16))
            : found.group().replace("\\/", "/").translateEscapes()));
    }

    private static String quoted(String word) {
        return word.chars().mapToObj(c -> c < ' ' || c == '"' || c == '\\' || c > '~'
            ? "\\u%04x".formatted(c) : Character.toString(c)).collect(Collectors.joining("", "\"", "\""));
    }

    private static String[] join(String command, String[] words, String... more) {
        return Stream.of(new String[] {command}, words, more).flatMap(Stream::of).toArray(String[]::new);
    }

    private static ExecutorService daemonThread() {
        return Executors.newSingleThreadExecutor(task -> new Thread(task, "kcluster") {{ setDaemon(true); }});
    }

    static final class Callbacks
            implements TestInstancePreConstructCallback, BeforeEachCallback, TestWatcher, ParameterResolver {
        private static Kcluster cluster;
        private static boolean isReset; // No test has begun since the last reset.

        /** Spring starts its context for the test's instance, so the reset has to come before that. */
        @Override public void preConstructTestInstance(TestInstanceFactoryContext factory, ExtensionContext test)
                throws IOException { reset(); }

        /** This resets only if the tests of a class share one instance. */
        @Override public void beforeEach(ExtensionContext test) throws IOException { reset(); isReset = false; }

        @Override public void testFailed(ExtensionContext test, Throwable failure) {
            isReset = false;
            if (cluster == null) return;
            String report;
            try {
                report = cluster.ask(OWN_COMMAND_S, "events", "--report");
            } catch (AssertionError error) {
                report = error.getMessage();
            }
            var note = new Exception("cluster " + cluster.name() + ":\n" + report.stripTrailing());
            note.setStackTrace(new StackTraceElement[0]);
            failure.addSuppressed(note);
        }

        /** A static method, such as one with @BeforeAll, gets no cluster, because a reset follows it. */
        @Override public boolean supportsParameter(ParameterContext parameter, ExtensionContext test) {
            return parameter.getParameter().getType() == Kcluster.class
                && !Modifier.isStatic(parameter.getDeclaringExecutable().getModifiers());
        }

        @Override public Object resolveParameter(ParameterContext parameter, ExtensionContext test) { return cluster; }

        /** Starts a cluster if there is none, or if the last one has died. */
        private static void reset() throws IOException {
            if (isReset) return;
            try {
                if (cluster != null) cluster.ask(OWN_COMMAND_S, "reset");
            } catch (AssertionError hasDied) {
                cluster.end();
                cluster = null;
            }
            if (cluster == null) (cluster = new Kcluster()).ask(OWN_COMMAND_S, "reset");
            isReset = true;
        }
    }
}
