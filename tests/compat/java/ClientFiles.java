import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.common.utils.Utils;

/**
 * Answers each line of the standard input with one line.
 *
 * <p>"connect FILE" lists the topics with the settings of a properties file, as Kafka's tools do.
 * "parse HEX" prints the names and values of a properties file with this content, as HEX=HEX.
 */
public class ClientFiles {
    public static void main(String[] arguments) {
        var input = new InputStreamReader(System.in, StandardCharsets.UTF_8);
        // Some clients fail only when their time is over, so several of them run at once.
        var threads = Executors.newFixedThreadPool(8);
        var answers = new BufferedReader(input).lines()
                .map(line -> CompletableFuture.supplyAsync(() -> answer(line), threads))
                .toList();
        answers.forEach(answer -> System.out.println(answer.join()));
        threads.shutdown();
    }

    static String answer(String line) {
        String[] words = line.split(" ", 2);
        try {
            return words[0].equals("connect") ? connect(words[1]) : parse(words[1]);
        } catch (Exception error) {
            Throwable cause = error;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            return "refused " + cause.toString().replaceAll("[^ -~]", " ");
        }
    }

    static String connect(String file) throws Exception {
        try (Admin admin = Admin.create(Utils.loadProps(file))) {
            admin.listTopics(new ListTopicsOptions().timeoutMs(10_000)).names().get();
            return "connects";
        }
    }

    static String parse(String content) throws Exception {
        var found = new Properties();
        found.load(new ByteArrayInputStream(HexFormat.of().parseHex(content)));
        return found.stringPropertyNames().stream()
                .map(name -> hex(name) + "=" + hex(found.getProperty(name)))
                .collect(Collectors.joining(" "));
    }

    static String hex(String text) {
        return HexFormat.of().formatHex(text.getBytes(StandardCharsets.UTF_8));
    }
}
