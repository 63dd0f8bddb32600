package billing;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.json.JsonMapper;

/** This small service writes an invoice for each order, at least once. */
@SpringBootApplication
public class Billing {
    record Order(int id, int euros) {}

    record Invoice(int order, int cents) {}

    private final KafkaTemplate<String, String> template;
    private final JsonMapper json;

    Billing(KafkaTemplate<String, String> template, JsonMapper json) {
        this.template = template;
        this.json = json;
    }

    public static void main(String[] args) {
        SpringApplication.run(Billing.class, args);
    }

    /** Spring commits the offset of an order only after this method has returned. */
    @KafkaListener(topics = "orders", groupId = "billing")
    void bill(ConsumerRecord<String, String> record) {
        var order = json.readValue(record.value(), Order.class);
        var invoice = new Invoice(order.id(), order.euros() * 100);
        template.send("invoices", record.key(), json.writeValueAsString(invoice)).join();
    }

    /** By default, Spring skips an order after ten failures. This skips only malformed ones. */
    @Bean
    static DefaultErrorHandler errorHandler() {
        var handler = new DefaultErrorHandler(new FixedBackOff(500, FixedBackOff.UNLIMITED_ATTEMPTS));
        handler.addNotRetryableExceptions(JacksonException.class, IllegalArgumentException.class);
        return handler;
    }
}
