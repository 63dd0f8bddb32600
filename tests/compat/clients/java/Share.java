import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A member of a share group with Apache Kafka's own client: see `tests/compat/clients/test_share.py`. */
class Share {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0], "group.id", arguments[1] + ".group",
            "share.acknowledgement.mode", "explicit");
        var text = new StringDeserializer();
        var consumer = new KafkaShareConsumer<>(settings, text, text);
        consumer.subscribe(List.of(arguments[1] + ".records"));
        while (true) {
            var finished = new TreeMap<String, Short>();
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                short count = record.deliveryCount().orElseThrow();
                if (record.value().startsWith("release") && count == 1) {
                    consumer.acknowledge(record, AcknowledgeType.RELEASE);
                    continue;
                }
                boolean isRejected = record.value().startsWith("reject");
                consumer.acknowledge(record, isRejected ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
                finished.put(record.value(), count);
            }
            if (consumer.commitSync().values().stream().noneMatch(Optional::isPresent)) {
                finished.forEach((value, count) ->
                    System.out.printf("{\"step\": \"%s\", \"result\": %d}%n", value, count));
            }
        }
    }
}
