import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A service with the Java client. Its arguments are the cures that it applies (`services.py`). */
public class JavaService {
    public static void main(String[] args) throws Exception {
        var cures = List.of(args);
        var brokers = System.getenv("KAFKA_BOOTSTRAP_SERVERS");
        var writing = new HashMap<String, Object>(Map.of(
            "bootstrap.servers", brokers,
            "acks", cures.contains("acks") ? "all" : "1",
            "enable.idempotence", cures.contains("idempotence")));
        var isTransactional = cures.contains("transaction");
        if (isTransactional) {
            writing.put("transactional.id", "billing");
        }
        Map<String, Object> reading = Map.of(
            "bootstrap.servers", brokers,
            "group.id", "billing",
            "auto.commit.interval.ms", 500,
            "enable.auto.commit", !cures.contains("commit"),
            "auto.offset.reset", "earliest");
        var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer());
        var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
        if (isTransactional) {
            producer.initTransactions();
        }
        consumer.subscribe(List.of("orders"));
        while (true) {
            var orders = consumer.poll(Duration.ofMillis(200));
            if (orders.isEmpty()) {
                continue;
            }
            if (isTransactional) {
                producer.beginTransaction();
            }
            var sent = new ArrayList<Future<?>>();
            for (var order : orders) {
                var invoice = "{\"order\": " + order.value() + "}";
                sent.add(producer.send(new ProducerRecord<>("invoices", order.key(), invoice)));
            }
            if (isTransactional) {
                producer.sendOffsetsToTransaction(orders.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
            } else if (cures.contains("commit")) {
                for (var each : sent) {
                    each.get();
                }
                consumer.commitSync();
            }
        }
    }
}
