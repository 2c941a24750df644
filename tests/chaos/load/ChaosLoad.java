import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The Java client's part of the load of tests/chaos: {@code ChaosLoad BOOTSTRAP TOPIC PARTITIONS JOURNAL}.
 *
 * <p>An idempotent producer, two members of a classic group and two of a KIP-848 group record their operations as JSON
 * lines. The program prints {@code up} after the first acknowledgement. A line on standard input stops the producer,
 * which prints {@code drained}, and the end of the input stops the consumers.
 */
public final class ChaosLoad {
    private static final String PADDING = ".".repeat(100);

    private final String bootstrap;
    private final String topic;
    private final int partitions;
    private final Journal journal;
    private volatile boolean draining;
    private volatile boolean stopping;
    private final AtomicBoolean up = new AtomicBoolean();

    private ChaosLoad(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        partitions = Integer.parseInt(arguments[2]);
        journal = new Journal(arguments[3]);
    }

    /** Adds the TLS settings of a run with {@code --tls}. */
    static Map<String, Object> secured(Map<String, Object> settings) {
        Map<String, Object> all = new TreeMap<>(settings);
        String folder = System.getenv("CHAOS_TLS");
        if (folder != null) {
            all.putAll(Map.of(
                    "security.protocol", "SSL", "ssl.keystore.type", "PEM", "ssl.keystore.location", folder + "/keystore.pem",
                    "ssl.truststore.type", "PEM", "ssl.truststore.location", folder + "/ca.crt"));
        }
        return all;
    }

    /** Runs until standard input ends. */
    public static void main(String[] arguments) throws Exception {
        new ChaosLoad(arguments).run();
    }

    private void run() throws Exception {
        Thread producer = start(this::produce);
        List<Thread> members = new ArrayList<>();
        for (String protocol : List.of("classic", "consumer")) {
            for (int i = 1; i <= 2; i++) {
                String name = "java-" + protocol + "-" + i;
                members.add(start(() -> new Member(name, "java-" + protocol, protocol).run()));
            }
        }
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        while (input.readLine() != null) {
            draining = true;
            producer.join();
            System.out.println("drained");
        }
        draining = true;
        stopping = true;
        producer.join();
        for (Thread member : members) {
            member.join();
        }
    }

    private static Thread start(Runnable work) {
        Thread thread = new Thread(work);
        thread.start();
        return thread;
    }

    private static void pause(long milliseconds) {
        try {
            Thread.sleep(milliseconds);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }

    private void produce() {
        String client = "java-idempotent";
        String sender = client + ".1";
        journal.note(client, "open", ",\"sender\":\"" + sender + "\",\"idempotent\":true");
        Map<String, Object> settings =
                Map.of("bootstrap.servers", bootstrap, "acks", "all", "linger.ms", 2, "delivery.timeout.ms", 120_000, "max.block.ms", 1000);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(secured(settings), new StringSerializer(), new StringSerializer())) {
            for (int number = 0; !draining; number++) {
                int partition = number % partitions;
                String fields = ",\"s\":\"" + sender + "\",\"n\":" + number + ",\"p\":" + partition;
                journal.note(client, "send", fields);
                try {
                    producer.send(new ProducerRecord<>(topic, partition, null, sender + ":" + number + ":" + PADDING), (placed, failure) -> {
                        if (failure == null) {
                            journal.note(client, "ack", fields + ",\"o\":" + placed.offset());
                            if (!up.getAndSet(true)) {
                                System.out.println("up");
                            }
                        } else {
                            journal.note(client, "unknown", fields + Journal.error(failure));
                        }
                    });
                } catch (RuntimeException failure) {
                    journal.note(client, "fail", fields + Journal.error(failure));
                }
                pause(20);
            }
            producer.flush();
        }
    }

    private final class Member implements Runnable, ConsumerRebalanceListener {
        private final String name;
        private final String group;
        private final KafkaConsumer<String, String> consumer;
        private final Map<TopicPartition, OffsetAndMetadata> positions = new TreeMap<>((a, b) -> a.partition() - b.partition());

        private Member(String name, String group, String protocol) {
            this.name = name;
            this.group = group;
            Map<String, Object> settings = new TreeMap<>(Map.of(
                    "bootstrap.servers", bootstrap, "group.id", group, "group.protocol", protocol, "auto.offset.reset", "earliest",
                    "enable.auto.commit", "false", "client.id", name, "default.api.timeout.ms", 20_000));
            if (protocol.equals("classic")) {
                settings.put("session.timeout.ms", 8000);
                settings.put("heartbeat.interval.ms", 1000);
            }
            consumer = new KafkaConsumer<>(secured(settings), new StringDeserializer(), new StringDeserializer());
        }

        @Override
        public void run() {
            journal.note(name, "member", ",\"group\":\"" + group + "\"");
            consumer.subscribe(List.of(topic), this);
            for (int turn = 1; !stopping; turn++) {
                try {
                    take(consumer.poll(Duration.ofMillis(250)));
                    if (turn % 4 == 0) {
                        commit();
                    }
                } catch (RuntimeException failure) {
                    journal.note(name, "trouble", Journal.error(failure));
                    pause(100);
                }
            }
            try {
                consumer.close();
            } catch (RuntimeException failure) {
                journal.note(name, "trouble", Journal.error(failure));
            }
        }

        private void take(ConsumerRecords<String, String> records) {
            for (TopicPartition partition : records.partitions()) {
                List<ConsumerRecord<String, String>> rows = records.records(partition);
                String list = rows.stream()
                        .map(row -> "[" + row.offset() + ",\"" + row.value().substring(0, row.value().lastIndexOf(':')) + "\"]")
                        .collect(Collectors.joining(","));
                journal.note(name, "poll", ",\"p\":" + partition.partition() + ",\"r\":[" + list + "]");
                positions.put(partition, new OffsetAndMetadata(rows.get(rows.size() - 1).offset() + 1));
            }
        }

        private void commit() {
            if (positions.isEmpty()) {
                return;
            }
            String at = ",\"group\":\"" + group + "\",\"at\":{"
                    + positions.entrySet().stream()
                            .map(entry -> "\"" + entry.getKey().partition() + "\":" + entry.getValue().offset())
                            .collect(Collectors.joining(",")) + "}";
            Map<TopicPartition, OffsetAndMetadata> offsets = Map.copyOf(positions);
            positions.clear();
            journal.note(name, "commit", at);
            try {
                consumer.commitSync(offsets);
                journal.note(name, "committed", at);
            } catch (CommitFailedException failure) {
                journal.note(name, "commit-refused", at + Journal.error(failure));
            } catch (RuntimeException failure) {
                journal.note(name, "commit-failed", at + Journal.error(failure));
            }
        }

        private String parts(Collection<TopicPartition> partitions) {
            String list = partitions.stream().map(partition -> "" + partition.partition()).collect(Collectors.joining(","));
            return ",\"group\":\"" + group + "\",\"p\":[" + list + "]";
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            journal.note(name, "assigned", parts(partitions));
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            commit();
            journal.note(name, "revoked", parts(partitions));
        }

        @Override
        public void onPartitionsLost(Collection<TopicPartition> partitions) {
            positions.clear();
            journal.note(name, "revoked", parts(partitions) + ",\"lost\":true");
        }
    }
}
