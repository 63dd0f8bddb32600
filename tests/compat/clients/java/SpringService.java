import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import tools.jackson.databind.json.JsonMapper;

/**
 * A service with Spring Boot for `test_services.py`. Its argument is "right" or "wrong". The wrong
 * one does not wait for its send, so the container commits the offset before the result is stored.
 */
@SpringBootConfiguration
@EnableAutoConfiguration
public class SpringService {
    record Order(int id, int amount) {}

    record Invoice(int order, int cents, long at) {}

    @Autowired KafkaTemplate<String, String> template;

    @Value("${variant}")
    String variant;

    /** After an exception, Spring offers the record nine more times, and then skips it. */
    @KafkaListener(topics = "orders", groupId = "billing")
    void bill(ConsumerRecord<String, String> record) throws Exception {
        var order = JsonMapper.shared().readValue(record.value(), Order.class);
        var invoice = new Invoice(order.id(), order.amount() * 100, System.currentTimeMillis());
        var sent = template.send("invoices", record.key(), JsonMapper.shared().writeValueAsString(invoice));
        if (variant.equals("right")) {
            sent.get();
        }
    }

    public static void main(String[] args) {
        var application = new SpringApplication(SpringService.class);
        application.setDefaultProperties(Map.of(
            "variant", args[0],
            "spring.kafka.bootstrap-servers", "${KAFKA_BOOTSTRAP_SERVERS}",
            "spring.kafka.consumer.auto-offset-reset", "earliest",
            "spring.kafka.consumer.isolation-level", "read-committed"));
        application.run(args);
    }
}
