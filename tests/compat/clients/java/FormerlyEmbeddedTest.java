package billing;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import kcluster.Kcluster;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.test.utils.ContainerTestUtils;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

/** `test_junit_example.py` runs this with the guide's kcluster.toml for `@EmbeddedKafka`. */
@Kcluster.Enabled(reset = false)
@SpringBootTest(properties = "shop.servers=${spring.embedded.kafka.brokers}")
class FormerlyEmbeddedTest {
    @Value("${shop.servers}")
    String servers;

    static final String ADDRESS = System.getProperty("KAFKA_BOOTSTRAP_SERVERS");

    @DynamicPropertySource
    static void addTheAddress(DynamicPropertyRegistry registry) {
        var address = System.getProperty("KAFKA_BOOTSTRAP_SERVERS");
        registry.add("shop.dynamic", () -> address);
    }

    @Test
    void staticCodeHasTheAddress(Kcluster cluster, @Value("${shop.dynamic}") String dynamic) {
        assertEquals(cluster.bootstrap(), ADDRESS);
        assertEquals(cluster.bootstrap(), dynamic);
    }

    @Test
    void waitsForTheAssignment(Kcluster cluster, @Autowired KafkaListenerEndpointRegistry listeners) {
        var container = listeners.getListenerContainers().iterator().next();
        cluster.wait("group", container.getGroupId());
        assertEquals(2, container.getAssignedPartitions().size());
        try (var consumer = consumer(cluster)) {
            ContainerTestUtils.waitForAssignment(container, consumer.partitionsFor("orders").size());
        }
    }

    @Test
    void hasTheDefaultsOfEmbeddedKafka(Kcluster cluster) {
        assertEquals(cluster.bootstrap(), servers);
        assertEquals(1, servers.split(",").length);
        try (var consumer = consumer(cluster)) {
            assertEquals(2, consumer.partitionsFor("orders").size());
        }
    }

    @Test
    void worksWithKafkaTestUtils(Kcluster cluster) {
        cluster.run("topic", "create", "added");
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(servers))) {
            producer.send(new ProducerRecord<>("added", "book"));
        }
        try (var consumer = consumer(cluster)) {
            consumer.subscribe(List.of("added"));
            assertEquals("book", KafkaTestUtils.getSingleRecord(consumer, "added").value());
            assertEquals(2, consumer.assignment().size());
        }
    }

    private static KafkaConsumer<Integer, String> consumer(Kcluster cluster) {
        return new KafkaConsumer<>(KafkaTestUtils.consumerProps(cluster.bootstrap(), "checks", false));
    }
}
