import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * What an application with Apache Kafka's own clients gets while its requests fail: see
 * `tests/compat/clients/test_faults.py`.
 */
class Faults {
    /** The clients give up sooner than by default. */
    static final Map<String, String> PRODUCER = Map.of(
        "delivery.timeout.ms", "5000", "request.timeout.ms", "4000", "max.block.ms", "5000");
    static final Map<String, String> CONSUMER = Map.of(
        "default.api.timeout.ms", "5000", "request.timeout.ms", "4000", "auto.offset.reset", "earliest");

    public static void main(String[] arguments) throws Exception {
        // On a busy machine, the first request of a JVM takes longer than the timeouts above.
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            admin.listTopics().names().get();
        }
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String[] command = input.nextLine().split(" ", 2);
            Thread thread = new Thread(() -> run(arguments[0], command[0], command[1]));
            thread.setDaemon(true);
            thread.start();
        }
    }

    static void run(String brokers, String name, String action) {
        Properties settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", brokers, "client.id", name));
        String result = "ok";
        try {
            if (action.equals("consume")) {
                consume(name, settings);
            } else {
                if (action.endsWith("idempotence")) {
                    settings.put("enable.idempotence", "" + action.endsWith("with idempotence"));
                }
                produce(name, settings);
            }
        } catch (Exception error) {
            Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
            result = "error " + cause.getClass().getSimpleName();
        }
        System.out.println("{\"step\": \"" + name + "\", \"result\": \"" + result + "\"}");
    }

    static void produce(String name, Properties settings) throws Exception {
        settings.putAll(PRODUCER);
        StringSerializer text = new StringSerializer();
        new KafkaProducer<>(settings, text, text).send(new ProducerRecord<>(name, "value")).get();
    }

    static void consume(String name, Properties settings) {
        settings.putAll(CONSUMER);
        settings.put("group.id", name);
        StringDeserializer text = new StringDeserializer();
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, text, text);
        consumer.subscribe(List.of(name));
        while (consumer.poll(Duration.ofSeconds(1)).isEmpty()) {
        }
        consumer.commitSync();
    }
}
