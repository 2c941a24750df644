import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import kafka.server.KafkaBroker;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.metadata.MetadataCache;

/**
 * Implements the ClusterInstance of Kafka's tests with brokers that test_cluster_queues_upstream.py runs for the
 * lifetime of a connection. Reflection lets this file compile without Kafka's test jars.
 */
final class ExternalCluster implements AutoCloseable {
    static final String PACKAGE = "org.apache.kafka.common.test.";

    private final Socket socket;
    private final Scanner responses;

    ExternalCluster(int port) throws IOException {
        socket = new Socket("127.0.0.1", port);
        responses = new Scanner(socket.getInputStream());
    }

    synchronized String request(Object... words) throws IOException {
        String line = new ObjectMapper().writeValueAsString(words) + "\n";
        socket.getOutputStream().write(line.getBytes(StandardCharsets.UTF_8));
        return responses.nextLine();
    }

    /** Starts brokers with ids from 0, and returns their ClusterInstance. */
    Object start(int size, Map<Object, Object> settings) throws IOException, ReflectiveOperationException {
        String bootstrap = request(size, settings);
        var brokers = new HashMap<Integer, KafkaBroker>();
        for (int id = 0; id < size; id++) {
            brokers.put(id, broker(bootstrap));
        }
        Object builder = Class.forName(PACKAGE + "api.ClusterConfig").getMethod("defaultBuilder").invoke(null);
        return implement(Class.forName(PACKAGE + "ClusterInstance"), (self, method, arguments) ->
            switch (method.getName()) {
                case "bootstrapServers" -> bootstrap;
                case "brokers" -> brokers;
                case "config" -> builder.getClass().getMethod("build").invoke(builder);
                case "shutdownBroker" -> request("stop", arguments[0]);
                case "startBroker" -> request("start", arguments[0]);
                // A request returns only when its brokers are ready.
                case "waitForReadyBrokers" -> null;
                default -> InvocationHandler.invokeDefault(self, method, arguments);
            });
    }

    private static KafkaBroker broker(String bootstrap) {
        MetadataCache cache = implement(MetadataCache.class, (self, method, arguments) -> {
            if (!method.getName().equals("getAliveBrokerNodes")) {
                throw new UnsupportedOperationException(method.toString());
            }
            try (var admin = Admin.create(Connect.to(bootstrap))) {
                return List.copyOf(admin.describeCluster().nodes().get());
            }
        });
        return implement(KafkaBroker.class, (self, method, arguments) -> switch (method.getName()) {
            case "metadataCache" -> cache;
            // The request to stop a broker has already waited for its exit.
            case "awaitShutdown" -> null;
            default -> throw new UnsupportedOperationException(method.toString());
        });
    }

    private static <T> T implement(Class<T> type, InvocationHandler handler) {
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler));
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }
}
