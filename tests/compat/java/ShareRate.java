import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Java's part in tests/programs/measure/share_rate.py. Arguments: topic (which is also the group), members.
 *
 * <p>For each line "ADDRESS RECORDS" of its input, the members of that cluster read so many records,
 * and it prints the seconds until the last one, and the number of repeated deliveries. The members
 * stay in their group between the lines.
 */
public class ShareRate {
    public static void main(String[] arguments) throws Exception {
        int size = Integer.parseInt(arguments[1]);
        var threads = Executors.newFixedThreadPool(size);
        var groups = new HashMap<String, List<KafkaShareConsumer<byte[], byte[]>>>();
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            var members = groups.computeIfAbsent(
                input.next(), at -> Stream.generate(() -> member(at, arguments[0])).limit(size).toList());
            var left = new AtomicLong(input.nextLong());
            var ended = new AtomicLong();
            var repeated = new AtomicLong();
            var work = new ArrayList<Callable<Object>>();
            members.forEach(member -> work.add(() -> {
                while (left.get() > 0) {
                    int count = 0;
                    for (var record : member.poll(Duration.ofMillis(100))) {
                        if (record.deliveryCount().orElseThrow() == 1) {
                            count++;
                        } else {
                            repeated.incrementAndGet();
                        }
                    }
                    if (count > 0 && left.addAndGet(-count) == 0) {
                        ended.set(System.nanoTime());
                    }
                }
                return member.commitSync();
            }));
            long began = System.nanoTime();
            for (var result : threads.invokeAll(work)) {
                result.get();
            }
            var seconds = left.get() == 0 ? (ended.get() - began) / 1e9 : "first deliveries came twice";
            System.out.println(seconds + "," + repeated);
        }
        System.exit(0);
    }

    static KafkaShareConsumer<byte[], byte[]> member(String address, String topic) {
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", topic);
        var bytes = new ByteArrayDeserializer();
        var consumer = new KafkaShareConsumer<>(settings, bytes, bytes);
        consumer.subscribe(List.of(topic));
        return consumer;
    }
}
