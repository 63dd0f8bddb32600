import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * Reads a topic as the member of a streams group (KIP-1071), until standard input ends.
 *
 * <p>Arguments: bootstrap address, application id, topic, state folder.
 */
public final class StreamsMember {
    public static void main(String[] arguments) throws Exception {
        Properties config = new Properties();
        config.put("bootstrap.servers", arguments[0]);
        config.put("application.id", arguments[1]);
        config.put("state.dir", arguments[3]);
        config.put("group.protocol", "streams");
        config.put("commit.interval.ms", "100");

        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(arguments[2], Consumed.with(Serdes.ByteArray(), Serdes.ByteArray()))
            .foreach((key, value) -> {});

        new KafkaStreams(builder.build(), config).start();
        while (System.in.read() >= 0) {}
        Runtime.getRuntime().halt(0);
    }
}
