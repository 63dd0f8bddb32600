import java.time.Duration;
import java.util.Arrays;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Counts the words of one topic into another, until it gets SIGTERM.
 *
 * <p>Arguments: topic of lines, topic of counts, and settings as name=value. Without a setting for
 * it, the address is that in KAFKA_BOOTSTRAP_SERVERS.
 */
public final class WordCount {
    public static void main(String[] arguments) throws Exception {
        Properties config = new Properties();
        config.put("bootstrap.servers", System.getenv().getOrDefault("KAFKA_BOOTSTRAP_SERVERS", ""));
        config.put("auto.offset.reset", "earliest");
        config.put("commit.interval.ms", "100");
        config.put("num.stream.threads", "2");
        config.put("default.key.serde", Serdes.StringSerde.class.getName());
        config.put("default.value.serde", Serdes.StringSerde.class.getName());
        for (String setting : Arrays.copyOfRange(arguments, 2, arguments.length)) {
            String[] parts = setting.split("=", 2);
            config.put(parts[0], parts[1]);
        }

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(arguments[0])
            .filter((key, line) -> line != null) // A tombstone has no words.
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .to(arguments[1], Produced.with(Serdes.String(), Serdes.Long()));

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        Runtime runtime = Runtime.getRuntime();
        runtime.addShutdownHook(
            new Thread(() -> runtime.halt(streams.close(Duration.ofSeconds(30)) ? 0 : 1)));
        streams.start();
    }
}
