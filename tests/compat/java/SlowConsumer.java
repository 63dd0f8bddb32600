import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Java's part in tests/programs/measure/consumer_scale.py. Arguments: address, topic, group, seconds. */
public class SlowConsumer {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0], "group.id", arguments[2],
            "auto.offset.reset", "earliest", "max.poll.records", 1);
        long began = System.nanoTime();
        var bytes = new ByteArrayDeserializer();
        var consumer = new KafkaConsumer<>(settings, bytes, bytes);
        consumer.subscribe(List.of(arguments[1]));
        while (consumer.poll(Duration.ofMillis(100)).isEmpty()) {}
        double start = (System.nanoTime() - began) / 1e9;
        for (int n = 0; n < Integer.parseInt(arguments[3]) * 10; n++) {
            consumer.poll(Duration.ofMillis(100));
            Thread.sleep(100);
        }
        began = System.nanoTime();
        consumer.close();
        System.out.println(start + " " + (System.nanoTime() - began) / 1e9);
        System.out.println(Files.readString(Path.of("/proc/self/status")));
    }
}
