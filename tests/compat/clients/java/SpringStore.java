package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.json.JsonMapper;

/**
 * A service with Spring Boot that stores an invoice for each order with Spring Data JPA. It sets
 * only its addresses, so the default error handler skips a record after ten attempts. With
 * "--fixed=true" it applies the fix that `test-app` prints.
 */
@SpringBootApplication
public class SpringStore {
    record Order(int id, int amount) {}

    @Autowired Invoices invoices;

    @KafkaListener(topics = "orders", groupId = "billing")
    void bill(ConsumerRecord<String, String> record) {
        if (record.value() == null) {
            return;
        }
        var order = JsonMapper.shared().readValue(record.value(), Order.class);
        var invoice = new Invoice();
        invoice.id = order.id();
        invoice.cents = order.amount() * 100;
        invoices.save(invoice);
    }

    @Bean
    @ConditionalOnBooleanProperty("fixed")
    DefaultErrorHandler errorHandler() {
        var handler = new DefaultErrorHandler(new FixedBackOff());
        handler.addNotRetryableExceptions(JacksonException.class);
        return handler;
    }

    public static void main(String[] args) {
        var application = new SpringApplication(SpringStore.class);
        application.setDefaultProperties(Map.of(
            "spring.kafka.bootstrap-servers", "${KAFKA_BOOTSTRAP_SERVERS}",
            "spring.datasource.url", "${DATABASE_URL}"));
        application.run(args);
    }
}

@Entity
@Table(name = "invoices")
class Invoice {
    @Id int id;
    int cents;
}

interface Invoices extends JpaRepository<Invoice, Integer> {}
