import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Runs share consumers with default settings: Workers BOOTSTRAP QUEUE WORKERS WORK_MS.
 * Each finished job prints its worker, its offset and the Unix time in milliseconds.
 */
public final class Workers {
    public static void main(String[] arguments) {
        int workers = Integer.parseInt(arguments[2]);
        long workMs = Long.parseLong(arguments[3]);
        for (int index = 0; index < workers; index++) {
            int worker = index;
            new Thread(() -> work(arguments[0], arguments[1], worker, workMs)).start();
        }
    }

    private static void work(String bootstrap, String queue, int worker, long workMs) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", queue);
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(queue));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    Thread.sleep(workMs);
                    System.out.println(worker + " " + record.offset() + " " + System.currentTimeMillis());
                }
            }
        } catch (InterruptedException | RuntimeException failure) {
            failure.printStackTrace();
            System.exit(1);
        }
    }
}
