import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import kcluster.Kcluster;
import org.junit.jupiter.api.*;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.*;

/** `test_junit_example.py` runs each class here with the extension of `examples/java`. */
class ExampleChecks {
    static String records(Kcluster cluster, String topic) {
        return cluster.run("consume", topic, "--from", "start", "--exit");
    }

    /** Checks that no other test has left anything, or resets the cluster meanwhile. */
    static void useAlone(Kcluster cluster) {
        assertEquals(3, records(cluster, "orders").lines().count());
        cluster.run("topic", "create", "mine");
        cluster.run("produce", "orders", "book");
        cluster.kill("--leader-of", "orders-0", "--wait", "elected");
        cluster.run("produce", "mine", "pen");
        assertEquals(4, records(cluster, "orders").lines().count());
        assertEquals("pen\n", records(cluster, "mine"));
    }

    @Kcluster.Enabled
    static class PassesWithEachMethod {
        @Test
        void describesTheCluster(Kcluster cluster) {
            assertEquals(3, cluster.bootstrap().split(",").length);
            assertEquals(cluster.bootstrap(), cluster.environment().get("KAFKA_BOOTSTRAP_SERVERS"));
            assertEquals(cluster.name(), System.getProperty("KCLUSTER_CLUSTER"));
            assertTrue(cluster.environment().keySet().stream().allMatch(n -> n.matches("[A-Z_]+")));
        }

        @Test
        void runsTheCommands(Kcluster cluster) {
            var first = cluster.fault("link", "1-2", "--delay", "1ms");
            var second = cluster.fault("link", "2-3", "--delay", "1ms");
            cluster.heal(first);
            assertEquals(second, cluster.fault("ls"));
            cluster.heal();
            assertEquals("", cluster.fault("ls"));
            cluster.clock("advance", "1h");
            cluster.wait("records", "orders", "3");
            var error = assertThrows(
                AssertionError.class, () -> cluster.wait("records", "orders", "4", "--timeout", "50ms"));
            assertTrue(error.getMessage().contains("exit code 124"), error.getMessage());
        }

        @Test
        void keepsAnyText(Kcluster cluster) {
            var odd = "\"exit_code\": 7, \\ \\u0041 \\/ / $1 \t\r\n\b\f\u0001 \u00e9\u20ac\ud83d\ude00 ";
            var text = odd.repeat(5_000);
            cluster.run("produce", "invoices", text);
            assertEquals(text + "\n", records(cluster, "invoices"));
        }
    }

    @Kcluster.Enabled
    static class PassesWithWhatItsInstanceHasMade {
        /** Spring starts its context at this time. */
        PassesWithWhatItsInstanceHasMade(Kcluster cluster) {
            cluster.run("topic", "create", "early");
            cluster.run("produce", "early", "book");
        }

        @RepeatedTest(2)
        void findsIt(Kcluster cluster) {
            assertEquals("book\n", records(cluster, "early"));
            useAlone(cluster);
        }

        @Nested
        class Inner {
            @RepeatedTest(2)
            void findsItToo(Kcluster cluster) {
                findsIt(cluster);
            }
        }
    }

    /** JUnit also makes an instance for a test that it then skips. */
    @Kcluster.Enabled
    @TestMethodOrder(MethodOrderer.MethodName.class)
    static class SkipsAfterItsConstructor {
        SkipsAfterItsConstructor(Kcluster cluster) {
            cluster.run("produce", "invoices", "book");
        }

        @Test
        @Disabled
        void first() {}

        @Test
        void second(Kcluster cluster) {
            assertEquals("book\n", records(cluster, "invoices"));
        }

        @Test
        @EnabledIfSystemProperty(named = "missing", matches = "true")
        void third() {}

        @Test
        void thirdIsForgotten(Kcluster cluster) {
            second(cluster);
        }
    }

    @Kcluster.Enabled
    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    static class SkipsBelowOneInstance {
        @Nested
        @TestMethodOrder(MethodOrderer.MethodName.class)
        class Inner extends SkipsAfterItsConstructor {
            Inner(Kcluster cluster) {
                super(cluster);
            }
        }
    }

    @Kcluster.Enabled
    abstract static class Parent {}

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    static class PassesWithOneInstance extends Parent {
        @RepeatedTest(2)
        void isAlone(Kcluster cluster) {
            useAlone(cluster);
        }
    }

    @Kcluster.Enabled
    static class Fails {
        @Test
        void killsAnUnknownBroker(Kcluster cluster) {
            cluster.kill("2", "--wait", "elected");
            cluster.kill("9");
        }
    }

    @Kcluster.Enabled
    @TestMethodOrder(MethodOrderer.MethodName.class)
    static class Death {
        @Test
        void first(Kcluster cluster) {
            ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly);
            cluster.heal();
        }

        @Test
        void second(Kcluster cluster) {
            assertEquals(cluster.bootstrap(), System.getProperty("KAFKA_BOOTSTRAP_SERVERS"));
            useAlone(cluster);
        }
    }

    @Kcluster.Enabled
    @TestMethodOrder(MethodOrderer.MethodName.class)
    static class Late {
        @Test
        @Timeout(1)
        void first(Kcluster cluster) {
            cluster.wait("records", "orders", "4", "--timeout", "3s");
        }

        @Test
        void second(Kcluster cluster) {
            useAlone(cluster);
        }
    }

    /** Checks that the records of earlier tests are there, but not their faults. */
    static void useAfterOthers(Kcluster cluster, String topic, int earlier) {
        assertEquals("", cluster.fault("ls"));
        assertEquals(earlier, records(cluster, topic).lines().count());
        cluster.run("produce", topic, "pen");
        cluster.fault("link", "1-3", "--delay", "1ms");
        cluster.kill("2", "--wait", "elected"); // This fails if the broker is still dead.
    }

    /** This stands for an extension that starts an application. */
    static class Application implements BeforeAllCallback {
        static String address;

        @Override
        public void beforeAll(ExtensionContext test) {
            address = System.getProperty("kafka.bootstrap.servers");
        }
    }

    @ExtendWith(Application.class)
    @Kcluster.Enabled(reset = false)
    static class KeepsFromTheStart {
        static final String ADDRESS = System.getProperty("spring.kafka.bootstrap-servers");
        static int tests;

        @BeforeAll
        static void findsTheCluster(Kcluster cluster) {
            assertEquals(cluster.bootstrap(), ADDRESS);
            assertEquals(cluster.bootstrap(), Application.address);
            assertEquals(3, records(cluster, "orders").lines().count());
            cluster.run("topic", "create", "early");
        }

        @RepeatedTest(2)
        void findsTheRecords(Kcluster cluster) {
            useAfterOthers(cluster, "early", tests++);
        }

        @Nested
        class Inner {
            @Test
            void findsThemToo(Kcluster cluster) {
                findsTheRecords(cluster);
            }
        }
    }

    @Kcluster.Enabled(reset = false)
    abstract static class KeptParent {}

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    static class KeepsWithOneInstance extends KeptParent {
        int tests;

        KeepsWithOneInstance(Kcluster cluster) {
            cluster.run("topic", "create", "single");
        }

        @RepeatedTest(2)
        void findsTheRecords(Kcluster cluster) {
            useAfterOthers(cluster, "single", tests++);
        }
    }

    /** JUnit makes an instance for a disabled test. The next class must not find its topic. */
    @Kcluster.Enabled
    static class Mixed1 {
        Mixed1(Kcluster cluster) {
            cluster.run("topic", "create", "mine");
        }

        @Test
        @Disabled
        void isSkipped() {}
    }

    static class Mixed2 extends KeptParent {
        @BeforeAll
        static void leavesATopic(Kcluster cluster) {
            cluster.run("topic", "create", "mine");
        }

        @Test
        @Disabled
        void isSkipped() {}
    }

    /** The annotation of a class overrides that of its parent. */
    @Kcluster.Enabled
    static class Mixed3 extends KeptParent {
        @Test
        void isAlone(Kcluster cluster) {
            useAlone(cluster);
        }
    }

    static class Mixed4 extends KeptParent {
        @Test
        void findsWhatTheLastTestLeft(Kcluster cluster) {
            useAfterOthers(cluster, "mine", 1);
        }
    }

    @Kcluster.Enabled
    static class Contradicts {
        @Nested
        @Kcluster.Enabled(reset = false)
        class Inner {
            @Test
            void isRefused() {}
        }
    }

    @Kcluster.Enabled(reset = false)
    @EnabledIfSystemProperty(named = "missing", matches = "true")
    static class Skipped {
        @Test
        void isSkipped() {}
    }

    @Kcluster.Enabled(reset = false)
    static class KeptDeath extends Death {}

    /** In parallel, the last class waits for longer than the timeout of its test. */
    @Kcluster.Enabled
    @Timeout(2)
    abstract static class InLine {
        static final AtomicInteger HOLDERS = new AtomicInteger();

        @Test
        void holdsTheCluster() throws Exception {
            assertEquals(1, HOLDERS.incrementAndGet());
            Thread.sleep(1_000);
            HOLDERS.decrementAndGet();
        }
    }

    static class Queue1 extends InLine {}

    static class Queue2 extends InLine {}

    static class Queue3 extends InLine {}

    static class Queue4 extends InLine {}

    @Kcluster.Enabled
    static class Held {
        @Test
        void waitsForEver() throws Exception {
            Files.writeString(Path.of("held.pid"), "" + ProcessHandle.current().pid());
            new CountDownLatch(1).await();
        }
    }
}
