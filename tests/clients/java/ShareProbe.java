import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Runs a KafkaShareConsumer by the commands that harness/share_consumers.py writes to it. */
public final class ShareProbe {
    private final Map<Long, ConsumerRecord<String, String>> byOffset = new HashMap<>();
    private final Properties settings;
    private KafkaShareConsumer<String, String> consumer;

    private ShareProbe(String bootstrap) {
        settings = Connect.to(bootstrap);
    }

    public static void main(String[] arguments) {
        var probe = new ShareProbe(arguments[0]);
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            try {
                probe.execute(lines.nextLine().split("\t"));
                System.out.println("= OK");
            } catch (RuntimeException error) {
                error.printStackTrace(System.out);
                System.out.println("= FAILED");
            }
        }
    }

    private void execute(String[] words) {
        switch (words[0]) {
            case "open" -> open(words[1], words[2], words[3], words[4]);
            case "poll" -> poll();
            case "acknowledge" ->
                consumer.acknowledge(byOffset.get(Long.valueOf(words[1])), AcknowledgeType.valueOf(words[2]));
            case "commit" -> commit();
            case "close" -> consumer.close();
            default -> throw new IllegalArgumentException("no such command: " + words[0]);
        }
    }

    private void open(String name, String acknowledgementMode, String acquireMode, String maxRecords) {
        settings.put("group.id", name);
        settings.put("share.acknowledgement.mode", acknowledgementMode);
        settings.put("share.acquire.mode", acquireMode);
        settings.put("max.poll.records", maxRecords);
        settings.put("fetch.max.wait.ms", "50");
        consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
    }

    private void poll() {
        for (var record : consumer.poll(Duration.ofMillis(100))) {
            byOffset.put(record.offset(), record);
            System.out.println(record.offset() + " " + record.deliveryCount().orElseThrow() + " " + record.value());
        }
    }

    private void commit() {
        for (var refusal : consumer.commitSync().values()) {
            if (refusal.isPresent()) {
                throw refusal.get();
            }
        }
    }
}
