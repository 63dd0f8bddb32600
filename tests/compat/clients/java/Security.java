import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * What a user of Apache Kafka's own clients gets in a cluster with sign-in: see
 * `tests/compat/clients/test_security.py`.
 */
class Security {
    static String brokers;

    public static void main(String[] arguments) {
        brokers = arguments[0];
        String prefix = arguments[1], topic = prefix + ".records";
        String password = System.getenv("KAFKA_SASL_PASSWORD");
        step("produce", () -> produce(topic, password));
        step("consume in a group", () -> consume(topic, prefix + ".group", password));
        step("produce to a denied topic", () -> produce(prefix + ".denied", password));
        step("consume in a denied group", () -> consume(topic, prefix + ".denied", password));
        step("sign in with a wrong password", () -> produce(topic, System.getenv("WRONG_PASSWORD")));
        System.exit(0);
    }

    static void step(String name, Callable<String> call) {
        String result;
        try {
            result = call.call();
        } catch (Exception error) {
            Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
            result = "error " + cause.getClass().getSimpleName();
        }
        System.out.println("{\"step\": \"" + name + "\", \"result\": \"" + result + "\"}");
    }

    static Properties settings(String password) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", brokers);
        put(settings, "security.protocol", System.getenv("KAFKA_SECURITY_PROTOCOL"));
        put(settings, "ssl.truststore.location", System.getenv("KAFKA_SSL_CA_LOCATION"));
        settings.put("ssl.truststore.type", "PEM");
        String mechanism = System.getenv("KAFKA_SASL_MECHANISM");
        put(settings, "sasl.mechanism", mechanism);
        if ("OAUTHBEARER".equals(mechanism)) {
            settings.put("sasl.jaas.config",
                "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;");
            settings.put("sasl.login.callback.handler.class",
                "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler");
            settings.put("sasl.oauthbearer.token.endpoint.url", fileWith(password));
        } else if (mechanism != null) {
            String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security." + module
                + " required username=\"" + System.getenv("KAFKA_SASL_USERNAME")
                + "\" password=\"" + password + "\";");
        }
        return settings;
    }

    /** The URL of a new file with this token. Kafka reads only files that the property allows. */
    static String fileWith(String token) {
        try {
            Path file = Files.createTempFile("token", ".jwt");
            file.toFile().deleteOnExit();
            String url = Files.writeString(file, token).toUri().toString();
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
            return url;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    static void put(Properties settings, String name, String value) {
        if (value != null) {
            settings.put(name, value);
        }
    }

    static String produce(String topic, String password) throws Exception {
        StringSerializer text = new StringSerializer();
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings(password), text, text)) {
            producer.send(new ProducerRecord<>(topic, "value")).get();
            return "ok";
        }
    }

    static String consume(String topic, String group, String password) {
        Properties settings = settings(password);
        settings.put("group.id", group);
        settings.put("auto.offset.reset", "earliest");
        StringDeserializer text = new StringDeserializer();
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, text, text)) {
            consumer.subscribe(List.of(topic));
            ConsumerRecords<String, String> found;
            do {
                found = consumer.poll(Duration.ofSeconds(1));
            } while (found.isEmpty());
            consumer.commitSync();
            return found.iterator().next().value();
        }
    }
}
