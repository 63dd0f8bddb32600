import java.time.Duration;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.streams.tests.SmokeTestDriver;
import org.apache.kafka.streams.tests.SmokeTestUtil.VerificationResult;

/**
 * The driver of Kafka Streams' smoke test, for a shorter time than its own program takes: writes
 * records, and checks what the application makes of them. Ends with 0 if all of it is right.
 *
 * <p>Arguments: bootstrap address, seconds to write for.
 */
public final class SmokeTest {
    private static final int KEYS = 10;
    private static final int RECORDS_PER_KEY = 500;

    public static void main(String[] arguments) {
        Duration duration = Duration.ofSeconds(Long.parseLong(arguments[1]));
        Map<String, Set<Integer>> written =
            SmokeTestDriver.generate(arguments[0], KEYS, RECORDS_PER_KEY, duration);
        boolean isExactlyOnce = true;
        VerificationResult found;
        do {
            found = SmokeTestDriver.verify(arguments[0], written, RECORDS_PER_KEY, isExactlyOnce);
            // The driver gives up when the application writes while it looks at the ends of topics.
        } while (found.result().contains("is larger than topic endOffset"));
        System.exit(found.passed() ? 0 : 1);
    }
}
