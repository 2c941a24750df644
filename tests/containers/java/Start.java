import java.io.IOException;
import java.util.function.Function;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts an image with one of the module's classes, prints the broker's address, and stops when stdin ends. */
public final class Start {
    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws IOException {
        var apache = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apache/kafka");
        var confluent = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        var legacy = new org.testcontainers.containers.KafkaContainer(confluent);
        switch (arguments[1]) {
            case "apache" -> serve(new KafkaContainer(apache), KafkaContainer::getBootstrapServers);
            case "confluent" -> serve(new ConfluentKafkaContainer(confluent), ConfluentKafkaContainer::getBootstrapServers);
            case "legacy" -> serve(legacy, kafka -> kafka.getBootstrapServers());
            case "legacy-kraft" -> serve(legacy.withKraft(), kafka -> kafka.getBootstrapServers());
            default -> throw new IllegalArgumentException(arguments[1]);
        }
    }

    private static <T extends GenericContainer<T>> void serve(T kafka, Function<T, String> address) throws IOException {
        try (kafka) {
            kafka.start();
            System.out.println(address.apply(kafka));
            System.in.readAllBytes();
        }
    }
}
