import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;

/**
 * Answers questions with Kafka's own StandardAuthorizer. Each line of the input is one of:
 *
 * <pre>
 * reset ALLOW_IF_NO_ACL
 * acl OPERATION RESOURCE_TYPE NAME PATTERN_TYPE PRINCIPAL HOST PERMISSION
 * ask USER HOST OPERATION RESOURCE_TYPE NAME     prints true or false
 * any USER HOST OPERATION RESOURCE_TYPE          prints true or false
 * </pre>
 */
public class AuthorizerOracle {
    private record Request(KafkaPrincipal principal, InetAddress clientAddress) implements AuthorizableRequestContext {
        public String listenerName() { return "USERS"; }
        public SecurityProtocol securityProtocol() { return SecurityProtocol.SASL_PLAINTEXT; }
        public int requestType() { return 0; }
        public int requestVersion() { return 0; }
        public String clientId() { return ""; }
        public int correlationId() { return 0; }
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        StandardAuthorizer authorizer = null;
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "reset" -> authorizer = empty(words[1]);
                case "acl" -> authorizer.addAcl(Uuid.randomUuid(), acl(words));
                default -> System.out.println(answer(authorizer, words) == AuthorizationResult.ALLOWED);
            }
        }
    }

    private static StandardAuthorizer empty(String allowIfNoAcl) {
        var authorizer = new StandardAuthorizer();
        authorizer.configure(Map.of("allow.everyone.if.no.acl.found", allowIfNoAcl));
        authorizer.withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
        authorizer.completeInitialLoad();
        return authorizer;
    }

    private static StandardAcl acl(String[] words) {
        return new StandardAcl(
            ResourceType.fromCode(Byte.parseByte(words[2])),
            words[3],
            PatternType.fromCode(Byte.parseByte(words[4])),
            words[5],
            words[6],
            AclOperation.fromCode(Byte.parseByte(words[1])),
            AclPermissionType.fromCode(Byte.parseByte(words[7])));
    }

    private static AuthorizationResult answer(StandardAuthorizer authorizer, String[] words) throws Exception {
        var request = new Request(new KafkaPrincipal("User", words[1]), InetAddress.getByName(words[2]));
        var operation = AclOperation.fromCode(Byte.parseByte(words[3]));
        var type = ResourceType.fromCode(Byte.parseByte(words[4]));
        if (words[0].equals("any")) {
            return authorizer.authorizeByResourceType(request, operation, type);
        }
        var resource = new ResourcePattern(type, words[5], PatternType.LITERAL);
        return authorizer.authorize(request, List.of(new Action(operation, resource, 1, false, false))).get(0);
    }
}
