import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Java's part in tests/programs/measure/silent_kill.py. Arguments: address, topic to read, group, topic to
 * write, records, records per second, timeout of a record in ms.
 *
 * <p>The consumer begins at once, and the producer when a line comes. Each event is a line.
 */
public class CrashClients {
    public static void main(String[] arguments) throws Exception {
        new Thread(() -> consume(arguments[0], arguments[1], arguments[2])).start();
        int timeoutMs = Integer.parseInt(arguments[6]);
        // delivery.timeout.ms has to be at least request.timeout.ms and linger.ms together.
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0],
            "delivery.timeout.ms", timeoutMs, "request.timeout.ms", timeoutMs * 4 / 5);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.partitionsFor(arguments[3]);
        System.in.read();
        long began = System.nanoTime(), intervalNs = 1_000_000_000 / Integer.parseInt(arguments[5]);
        for (int n = 0; n < Integer.parseInt(arguments[4]); n++) {
            LockSupport.parkNanos(began + n * intervalNs - System.nanoTime());
            producer.send(
                new ProducerRecord<>(arguments[3], "record"),
                (stored, error) -> System.out.println(error == null ? "acknowledged" : "failed"));
        }
    }

    static void consume(String address, String topic, String group) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", address, "group.id", group, "enable.auto.commit", false);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            if (!consumer.poll(Duration.ofMillis(100)).isEmpty()) {
                System.out.println("read");
                try {
                    consumer.commitSync();
                    System.out.println("committed");
                } catch (KafkaException error) {
                    System.out.println("commit_failed");
                }
            }
        }
    }
}
