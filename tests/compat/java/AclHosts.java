import java.net.InetAddress;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.network.ClientInformation;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.RequestContext;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.Action;

/**
 * Prints what Apache Kafka's authorizer decides for each pair of arguments: the address of a client,
 * and the host of an ACL that allows it to read. No connection is opened.
 */
class AclHosts {
    public static void main(String[] arguments) throws Exception {
        var topic = new ResourcePattern(ResourceType.TOPIC, "orders", PatternType.LITERAL);
        for (int at = 0; at < arguments.length; at += 2) {
            var authorizer = new StandardAuthorizer();
            authorizer.configure(Map.of());
            authorizer.withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
            authorizer.addAcl(Uuid.randomUuid(), new StandardAcl(
                ResourceType.TOPIC, "orders", PatternType.LITERAL, "User:alice", arguments[at + 1],
                AclOperation.READ, AclPermissionType.ALLOW));
            authorizer.completeInitialLoad();
            var request = new RequestContext(
                new RequestHeader(ApiKeys.FETCH, (short) 12, "test", 1), "1",
                InetAddress.getByName(arguments[at]), new KafkaPrincipal("User", "alice"),
                new ListenerName("test"), SecurityProtocol.PLAINTEXT, ClientInformation.EMPTY, false);
            var action = new Action(AclOperation.READ, topic, 1, false, false);
            System.out.println(authorizer.authorize(request, List.of(action)).get(0));
        }
    }
}
