package billing;

import static java.util.stream.Collectors.toSet;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.springframework.test.annotation.DirtiesContext.ClassMode.AFTER_EACH_TEST_METHOD;

import billing.Billing.Invoice;
import java.util.Set;
import kcluster.Kcluster;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.annotation.DirtiesContext;
import tools.jackson.databind.json.JsonMapper;

@Kcluster.Enabled
@SpringBootTest(properties = "spring.kafka.bootstrap-servers=${KAFKA_BOOTSTRAP_SERVERS}")
// The service stops after each test, because a consumer that outlives a reset keeps its position.
@DirtiesContext(classMode = AFTER_EACH_TEST_METHOD)
class BillingTest {
    /** The first three orders are in orders.jsonl, and each test adds the fourth. */
    static final Set<Invoice> EXPECTED = Set.of(
        new Invoice(1, 2500), new Invoice(2, 4000), new Invoice(3, 9000), new Invoice(4, 700));

    @Test
    void eachOrderGetsAnInvoice(Kcluster cluster) {
        cluster.run("produce", "orders", "{\"id\": 4, \"euros\": 7}");
        assertEquals(EXPECTED, invoices(cluster));
    }

    /** With acks=1 in application.properties, this test fails. */
    @Test
    void noInvoiceIsLostWhenTheLeaderDies(Kcluster cluster) {
        cluster.wait("group", "billing", "--no-lag");
        // The leader holds the next invoice back until its followers are paused. So it dies with a
        // record that no other broker has.
        var held = cluster.fault(
            "request", "--api", "Produce", "--topic", "invoices", "--delay", "500ms", "--times", "1");
        cluster.run("produce", "orders", "{\"id\": 4, \"euros\": 7}");
        cluster.fault("wait", held);
        cluster.kill("--leader-of", "invoices-0", "--pause-followers", "--restart-after", "100ms");
        assertEquals(EXPECTED, invoices(cluster));
    }

    /** Waits until all orders are done, and returns the invoices. It allows duplicates. */
    static Set<Invoice> invoices(Kcluster cluster) {
        cluster.wait("group", "billing", "--no-lag");
        var lines = cluster.run("consume", "invoices", "--from", "start", "--exit").lines();
        return lines.map(line -> JsonMapper.shared().readValue(line, Invoice.class)).collect(toSet());
    }
}
