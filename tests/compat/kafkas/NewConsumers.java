import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Tries a consumer of KIP-848 or a share consumer. Arguments: address, topic, and "consumer" or
 * "share". It prints "read", "nothing", or the class of the exception that poll has thrown.
 */
public class NewConsumers {
    public static void main(String[] arguments) throws Exception {
        String address = arguments[0], topic = arguments[1], kind = arguments[2];
        var text = new StringDeserializer();
        Function<Duration, ConsumerRecords<String, String>> poll;
        if (kind.equals("share")) {
            var consumer = new KafkaShareConsumer<>(
                Map.of("bootstrap.servers", address, "group.id", kind), text, text);
            consumer.subscribe(List.of(topic));
            poll = consumer::poll;
        } else {
            var consumer = new KafkaConsumer<>(
                Map.of("bootstrap.servers", address, "group.id", kind, "group.protocol", kind), text, text);
            consumer.subscribe(List.of(topic));
            poll = consumer::poll;
        }
        var producer = new KafkaProducer<>(
            Map.of("bootstrap.servers", address), new StringSerializer(), new StringSerializer());
        String outcome = "nothing";
        // A new group begins at the end of the topic, so records have to keep coming.
        for (int n = 0; n < 120 && outcome.equals("nothing"); n++) {
            producer.send(new ProducerRecord<>(topic, "record")).get();
            try {
                outcome = poll.apply(Duration.ofMillis(500)).isEmpty() ? "nothing" : "read";
            } catch (KafkaException error) {
                outcome = error.getClass().getSimpleName();
            }
        }
        System.out.println(outcome);
        System.exit(0);
    }
}
