import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A member of a share group that acknowledges each record as its value says: see
 * `test_share_groups.py`. Arguments: address, topic (which is also the group), `max.poll.records`.
 *
 * <p>It prints a line for each poll, with OFFSET:DELIVERY_COUNT of its records.
 */
public class ShareSteps {
    static final int RENEWALS = 8;
    static final int WORK_MS = 500;
    /** This is longer than two locks. */
    static final int LATE_MS = 5000;

    static int renewals = 0;

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0], "group.id", arguments[1],
            "share.acknowledgement.mode", "explicit", "share.acquire.mode", "record_limit",
            "max.poll.records", arguments[2]);
        var text = new StringDeserializer();
        try (var consumer = new KafkaShareConsumer<>(settings, text, text)) {
            consumer.subscribe(List.of(arguments[1]));
            while (true) {
                var polled = new ArrayList<String>();
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    polled.add(record.offset() + ":" + record.deliveryCount().orElseThrow());
                    consumer.acknowledge(record, process(record));
                }
                if (polled.isEmpty()) {
                    continue;
                }
                consumer.commitSync().values().forEach(
                    result -> result.ifPresent(error -> polled.add(error.getClass().getSimpleName())));
                System.out.println(String.join(" ", polled));
            }
        }
    }

    static AcknowledgeType process(ConsumerRecord<String, String> record) throws Exception {
        if (record.value().equals("slow")) {
            Thread.sleep(WORK_MS);
            return renewals++ < RENEWALS ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
        }
        if (record.value().equals("late") && record.deliveryCount().orElseThrow() == 1) {
            Thread.sleep(LATE_MS);
        }
        return switch (record.value()) {
            case "release" -> AcknowledgeType.RELEASE;
            case "reject" -> AcknowledgeType.REJECT;
            default -> AcknowledgeType.ACCEPT;
        };
    }
}
