import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.CountDownLatch;
import kcluster.Kcluster;
import org.junit.jupiter.api.*;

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

    @Kcluster.Enabled
    static class Held {
        @Test
        void waitsForEver() throws Exception {
            Files.writeString(Path.of("held.pid"), "" + ProcessHandle.current().pid());
            new CountDownLatch(1).await();
        }
    }
}
