import java.io.FileOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java clients of the scenario coordinator-moves. The arguments and the journal are those of clients.py. */
public final class Clients implements ConsumerRebalanceListener {
    private static final Duration POLL_TIMEOUT = Duration.ofSeconds(1);

    private final String bootstrap;
    private final PrintStream journal;
    private final String group;
    private final String protocol;
    private final String topic;
    private final String transactionalId;

    private Clients(String bootstrap, PrintStream journal, String description) {
        String[] fields = description.split(",", -1);
        this.bootstrap = bootstrap;
        this.journal = journal;
        this.group = fields[0];
        this.protocol = fields[1];
        this.topic = fields[2];
        this.transactionalId = fields[3];
    }

    public static void main(String[] arguments) throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        PrintStream journal = new PrintStream(new FileOutputStream(arguments[1], true), true);
        for (String description : List.of(arguments).subList(2, arguments.length)) {
            Clients client = new Clients(arguments[0], journal, description);
            new Thread(client.transactionalId.isEmpty() ? client::consume : client::transform).start();
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        note("assigned", "");
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        // Each poll's records are committed before the next poll.
    }

    private void note(String event, String detail) {
        journal.println(System.currentTimeMillis() + " " + group + " " + event + " " + detail);
    }

    private KafkaConsumer<String, String> subscribe() {
        Map<String, Object> settings = new HashMap<>();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("group.id", group);
        settings.put("group.protocol", protocol);
        settings.put("enable.auto.commit", false);
        settings.put("auto.offset.reset", "earliest");
        settings.put("isolation.level", "read_committed");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic), this);
        return consumer;
    }

    private ConsumerRecords<String, String> read(KafkaConsumer<String, String> consumer) {
        ConsumerRecords<String, String> records = consumer.poll(POLL_TIMEOUT);
        while (records.isEmpty()) {
            records = consumer.poll(POLL_TIMEOUT);
        }
        records.forEach(record -> note("read", record.value()));
        return records;
    }

    private void consume() {
        KafkaConsumer<String, String> consumer = subscribe();
        while (true) {
            read(consumer);
            try {
                consumer.commitSync();
                note("committed", "");
            } catch (KafkaException error) {
                note("failed", error.getClass().getSimpleName());
            }
        }
    }

    private void transform() {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", transactionalId);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        KafkaConsumer<String, String> consumer = subscribe();
        while (true) {
            ConsumerRecords<String, String> records = read(consumer);
            producer.beginTransaction();
            try {
                for (ConsumerRecord<String, String> record : records) {
                    producer.send(new ProducerRecord<>("output", record.value(), record.value()));
                }
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
                note("committed", "");
            } catch (KafkaException error) {
                note("aborted", error.getClass().getSimpleName());
                producer.abortTransaction();
                rewind(consumer);
            }
        }
    }

    private static void rewind(KafkaConsumer<String, String> consumer) {
        Map<TopicPartition, OffsetAndMetadata> committed = consumer.committed(consumer.assignment());
        for (TopicPartition partition : consumer.assignment()) {
            OffsetAndMetadata position = committed.get(partition);
            consumer.seek(partition, position == null ? 0 : position.offset());
        }
    }
}
