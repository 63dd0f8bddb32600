package billing;

import static org.junit.jupiter.api.Assertions.assertEquals;

import billing.Billing.Invoice;
import java.time.Duration;
import java.util.*;
import kcluster.Kcluster;
import org.apache.kafka.common.TopicPartition;
import org.junit.jupiter.api.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import tools.jackson.databind.json.JsonMapper;

/**
 * `spring_tests.py` measures these tests of the service in `examples/java`. The two subclasses
 * differ only in their annotation, and in how they end a broker.
 */
@SpringBootTest
@TestMethodOrder(MethodOrderer.MethodName.class)
abstract class SpringTests {
    private static final TopicPartition INVOICES = new TopicPartition("invoices", 0);
    private static final Duration POLL = Duration.ofMillis(100), WAIT = Duration.ofSeconds(60);

    @Autowired KafkaTemplate<String, String> template;
    @Autowired ConsumerFactory<String, String> consumers;

    @Kcluster.Enabled(reset = false)
    static class WithKcluster extends SpringTests {
        private final Kcluster cluster;

        WithKcluster(Kcluster cluster) {
            this.cluster = cluster;
        }

        @Override void endBroker(int id) {
            cluster.kill(Integer.toString(id));
        }
    }

    /**
     * With the default fetch timeout, two of the three controllers fail at the start, because their
     * leader refuses their UpdateRaftVoter requests. The long timeout postpones those requests. No
     * controller ends in these tests, so nothing waits for that timeout.
     */
    @EmbeddedKafka(count = 3, partitions = 1, topics = {"orders", "invoices"},
        brokerProperties = "controller.quorum.fetch.timeout.ms=600000")
    static class WithEmbeddedKafka extends SpringTests {
        @Autowired EmbeddedKafkaBroker embedded;

        /** A broker in the JVM of the tests cannot be killed, so this is a controlled shutdown. */
        @Override void endBroker(int id) {
            ((EmbeddedKafkaKraftBroker) embedded).getCluster().brokers().get(id).shutdown();
        }
    }

    abstract void endBroker(int id);

    @Test
    void anOrderGetsAnInvoice() {
        order("ada", 1);
        assertInvoices("ada", 1);
    }

    @Test
    void invoicesKeepTheirOrder() {
        order("ben", 2, 3, 4);
        assertInvoices("ben", 2, 3, 4);
    }

    @Test
    void malformedOrdersAreSkipped() {
        template.send("orders", "cleo", "a book, please").join();
        order("cleo", 5);
        assertInvoices("cleo", 5);
    }

    /** This test is the last by its name, because @EmbeddedKafka does not restart the broker. */
    @Test
    void theServiceSurvivesALeader() {
        order("dev", 6);
        assertInvoices("dev", 6);
        endBroker(template.partitionsFor("invoices").get(0).leader().id());
        order("dev", 7);
        assertInvoices("dev", 6, 7);
    }

    private void order(String customer, int... ids) {
        for (var id : ids) {
            template.send("orders", customer, "{\"id\": %d, \"euros\": 1}".formatted(id)).join();
        }
    }

    /** Reads the invoices of the customer until there are enough. It allows duplicates. */
    private void assertInvoices(String customer, int... ids) {
        var found = new LinkedHashSet<Invoice>();
        var deadlineNs = System.nanoTime() + WAIT.toNanos();
        try (var consumer = consumers.createConsumer()) {
            consumer.assign(List.of(INVOICES));
            while (found.size() < ids.length && System.nanoTime() - deadlineNs < 0) {
                for (var record : consumer.poll(POLL)) {
                    if (!record.key().equals(customer)) continue;
                    found.add(JsonMapper.shared().readValue(record.value(), Invoice.class));
                }
            }
        }
        assertEquals(Arrays.stream(ids).mapToObj(id -> new Invoice(id, 100)).toList(), List.copyOf(found));
    }
}
