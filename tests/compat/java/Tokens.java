import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.AppConfigurationEntry.LoginModuleControlFlag;
import org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;
import org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler;

/**
 * Each line of the standard input has the name of a validator and a token. Prints the user whom a
 * broker of Apache Kafka takes it for, or "refused". The argument is the URL of a file with keys.
 */
class Tokens {
    static final List<AppConfigurationEntry> JAAS = List.of(new AppConfigurationEntry(
        OAuthBearerLoginModule.class.getName(), LoginModuleControlFlag.REQUIRED, Map.of()));

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", arguments[0]);
        Map<String, Object> expecting = Map.of(
            "sasl.oauthbearer.scope.claim.name", "scope",
            "sasl.oauthbearer.allow.unverified.audience", true,  // no effect beside an audience
            "sasl.oauthbearer.expected.issuer", "me",
            "sasl.oauthbearer.expected.audience", List.of("kafka", "b"));
        Map<String, Object> any = Map.of(
            "sasl.oauthbearer.scope.claim.name", "scp",
            "sasl.oauthbearer.allow.unverified.audience", true,
            "sasl.oauthbearer.allow.unverified.issuer", true,
            "sasl.oauthbearer.expected.audience", List.of());  // Kafka's default
        Map<String, BrokerJwtValidator> signed = Map.of(
            "expecting", validator(arguments[0], expecting),
            "any", validator(arguments[0], any));
        var unsigned = new OAuthBearerUnsecuredValidatorCallbackHandler();
        unsigned.configure(expecting, "OAUTHBEARER", JAAS);
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        Scanner lines = new Scanner(System.in, StandardCharsets.UTF_8);
        while (lines.hasNextLine()) {
            String[] words = lines.nextLine().split(" ");
            try {
                var asked = new OAuthBearerValidatorCallback(words[1]);
                if (words[0].equals("unsigned")) {
                    unsigned.handle(new Callback[] {asked});
                } else {
                    asked.token(signed.get(words[0]).validate(words[1]));
                }
                out.println(asked.token() == null ? "refused" : asked.token().principalName());
            } catch (RuntimeException error) {
                out.println("refused");
            }
        }
    }

    static BrokerJwtValidator validator(String keys, Map<String, Object> more) {
        Map<String, Object> settings = new HashMap<>(more);
        settings.put("sasl.oauthbearer.jwks.endpoint.url", keys);
        settings.put("sasl.oauthbearer.sub.claim.name", "sub");
        settings.put("sasl.oauthbearer.clock.skew.seconds", 300);
        BrokerJwtValidator validator = new BrokerJwtValidator();
        validator.configure(settings, "OAUTHBEARER", JAAS);
        return validator;
    }
}
