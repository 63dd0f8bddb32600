import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs the steps of transactions: see tests/support/live/transaction_steps.py. */
public class TransactionSteps {
    static final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                run(arguments[0], line.split(" "));
                System.out.println("ok");
            } catch (KafkaException | ExecutionException | IllegalStateException error) {
                System.out.println(error);
            }
        }
    }

    static ProducerRecord<String, String> order(String id, String value) {
        return new ProducerRecord<>("orders", Integer.valueOf(id), null, value);
    }

    static void run(String bootstrap, String[] words) throws Exception {
        String id = words[0];
        var producer = producers.get(id);
        switch (words[1]) {
            case "start" -> {
                if (producer != null) {
                    producer.close(Duration.ZERO);
                }
                Map<String, Object> settings = Map.of(
                    "bootstrap.servers", bootstrap, "transactional.id", id);
                producer = new KafkaProducer<>(
                    settings, new StringSerializer(), new StringSerializer());
                producers.put(id, producer);
                producer.initTransactions();
            }
            case "write" -> producer.send(order(id, words[2])).get();
            case "send" -> {
                producer.send(order(id, words[2]));
                producer.flush();
            }
            case "copy" -> {
                producer.send(new ProducerRecord<>("copies", 0, null, words[2]));
                producer.flush();
            }
            case "begin" -> producer.beginTransaction();
            case "offset" -> producer.sendOffsetsToTransaction(
                Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(Long.parseLong(words[2]))),
                new ConsumerGroupMetadata("billing"));
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            default -> throw new IllegalArgumentException(words[1]);
        }
    }
}
