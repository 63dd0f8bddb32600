import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.common.security.oauthbearer.internals.OAuthBearerClientInitialResponse;
import org.apache.kafka.common.security.scram.internals.ScramMessages;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;

/**
 * Each line of the standard input has a question and its arguments. Prints the answer of Kafka's own
 * class, or "refused". All texts are UTF-8 in hexadecimal digits.
 */
class SignInRules {
    public static void main(String[] arguments) {
        HexFormat hex = HexFormat.of();
        Scanner lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            String[] words = Arrays.stream(lines.nextLine().split(" ", -1))
                .map(word -> new String(hex.parseHex(word), StandardCharsets.UTF_8))
                .toArray(String[]::new);
            String answer;
            try {
                answer = answer(words);
            } catch (Exception error) {
                answer = "refused";
            }
            System.out.println(hex.formatHex(answer.getBytes(StandardCharsets.UTF_8)));
        }
    }

    static String answer(String[] words) throws Exception {
        byte[] message = words[1].getBytes(StandardCharsets.UTF_8);
        switch (words[0]) {
            case "scram" -> new ScramMessages.ClientFirstMessage(message);
            case "oauthbearer" -> new OAuthBearerClientInitialResponse(message);
            case "super.users" -> new StandardAuthorizer().configure(
                Map.of("node.id", 1, "super.users", words[1]));
            default -> {
                return SslPrincipalMapper.fromRules(words[1]).getName(words[2]);
            }
        }
        return "accepted";
    }
}
