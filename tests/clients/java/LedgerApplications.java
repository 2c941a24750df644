import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs producers and consumers in one JVM, and prints a journal of their records.
 *
 * <p>A line of input is {@code start NAME KIND BOOTSTRAP TOPIC...} or {@code stop NAME}. The kind is
 * {@code idempotent}, {@code transactional} or a group protocol, and is also the transactional id or the group id.
 * A line of output is {@code NAME EVENT}, followed for a record by {@code TOPIC PARTITION OFFSET KEY}. Any error
 * that reaches an application ends the process.
 */
public final class LedgerApplications {
    private static final int PARTITIONS = 3;
    private static final int WORDS = 7;
    private static final Set<String> RUNNING = ConcurrentHashMap.newKeySet();

    private final String name;
    private final String kind;
    private final Properties settings;
    private final List<String> topics;
    private int sent;

    private LedgerApplications(List<String> words) {
        name = words.get(1);
        kind = words.get(2);
        settings = Connect.to(words.get(3));
        settings.put("client.id", name);
        topics = words.subList(4, words.size());
    }

    public static void main(String[] arguments) {
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            List<String> words = List.of(input.nextLine().split(" "));
            if (words.get(0).equals("start")) {
                RUNNING.add(words.get(1));
                new Thread(new LedgerApplications(words)::run).start();
            } else {
                RUNNING.remove(words.get(1));
            }
        }
        System.exit(0);
    }

    private void run() {
        try {
            switch (kind) {
                case "idempotent" -> produce();
                case "transactional" -> produceTransactions();
                default -> consume();
            }
            journal("stopped");
        } catch (Exception error) {
            fail(error);
        }
    }

    private void fail(Exception error) {
        System.err.print(name + " failed: ");
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private void journal(String event) {
        System.out.println(name + " " + event);
    }

    private void journal(String event, String topic, int partition, long offset, String key) {
        journal(event + " " + topic + " " + partition + " " + offset + " " + key);
    }

    /** Returns a record for each partition, with the key {@code NAME:NUMBER} and a word as its value. */
    private List<ProducerRecord<String, String>> nextRecords() {
        List<ProducerRecord<String, String>> records = new ArrayList<>();
        for (String topic : topics) {
            for (int partition = 0; partition < PARTITIONS; partition++, sent++) {
                records.add(new ProducerRecord<>(topic, partition, name + ":" + sent, "word-" + sent % WORDS));
            }
        }
        return records;
    }

    private void produce() throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            journal("started");
            while (RUNNING.contains(name)) {
                for (var record : nextRecords()) {
                    producer.send(record, (place, error) -> {
                        if (error != null) {
                            fail(error);
                        }
                        journal("written", place.topic(), place.partition(), place.offset(), record.key());
                    });
                }
                Thread.sleep(100);
            }
        }
    }

    /** Aborts every third transaction after its records have reached the logs. */
    private void produceTransactions() throws Exception {
        settings.put("transactional.id", kind);
        // A transaction may wait for a promotion as long as any other send.
        settings.put("transaction.timeout.ms", "120000");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            journal("started");
            for (int number = 0; RUNNING.contains(name); number++) {
                producer.beginTransaction();
                Map<String, Future<RecordMetadata>> sends = new LinkedHashMap<>();
                nextRecords().forEach(record -> sends.put(record.key(), producer.send(record)));
                producer.flush();
                Thread.sleep(150);
                boolean aborts = number % 3 == 1;
                if (aborts) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
                for (var send : sends.entrySet()) {
                    RecordMetadata place = send.getValue().get();
                    String event = aborts ? "aborted" : "written";
                    journal(event, place.topic(), place.partition(), place.offset(), send.getKey());
                }
            }
        }
    }

    /** Commits periodically and before it gives up a partition, so a rebalance within a cluster repeats nothing. */
    private void consume() {
        settings.put("group.id", kind);
        settings.put("group.protocol", kind);
        settings.put("isolation.level", "read_committed");
        settings.put("auto.offset.reset", "earliest");
        if (kind.equals("classic")) {
            settings.put("heartbeat.interval.ms", "500");
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(topics, new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                    consumer.commitSync();
                }

                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
            });
            journal("started");
            while (RUNNING.contains(name)) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    journal("consumed", record.topic(), record.partition(), record.offset(), record.key());
                }
            }
        }
    }
}
