import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.Writer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A producer and the workers of a share group, with the arguments BOOTSTRAP TOPIC PARTITIONS JOURNAL GROUP.
 * checker/queue_history.py describes the journal. A line on standard input stops the producer.
 */
public final class QueueLoad {
    private static final int WORKERS = 4;
    private static final int REQUEST_TIMEOUT_MS = 5000;
    private static final int MAX_POLL_RECORDS = 50;
    private static final int MAX_DELAY_MS = 5000;
    private static final Duration SEND_INTERVAL = Duration.ofMillis(25);

    private final String bootstrap;
    private final String topic;
    private final int partitions;
    private final Journal journal;
    private final String group;
    private final Random random = new Random();
    private volatile boolean draining;

    private QueueLoad(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        partitions = Integer.parseInt(arguments[2]);
        journal = new Journal(arguments[3]);
        group = arguments[4];
    }

    /** Runs until standard input ends or a thread fails. */
    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            System.exit(1);
        });
        new QueueLoad(arguments).run();
        System.exit(0);
    }

    private void run() throws Exception {
        for (int number = 0; number < WORKERS; number++) {
            String worker = "worker-" + number;
            new Thread(() -> work(worker)).start();
        }
        Thread producer = new Thread(this::produce);
        producer.start();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        input.readLine();
        draining = true;
        producer.join();
        System.out.println("drained");
        input.transferTo(Writer.nullWriter());
    }

    private Map<String, Object> settings(Map<String, Object> own) {
        Map<String, Object> all = ChaosLoad.secured(own);
        all.putAll(Map.of(
                "bootstrap.servers", bootstrap, "request.timeout.ms", REQUEST_TIMEOUT_MS,
                "enable.metrics.push", false));
        return all;
    }

    private void produce() {
        var settings = settings(Map.of("linger.ms", 200));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; !draining; number++) {
                send(producer, number);
                LockSupport.parkNanos(SEND_INTERVAL.toNanos());
            }
        }
    }

    private void send(KafkaProducer<String, String> producer, int number) {
        int partition = random.nextInt(partitions);
        long now = System.currentTimeMillis();
        var record = new ProducerRecord<String, String>(topic, partition, now, null, "job:" + number + ":");
        String fields = ",\"s\":\"job\",\"n\":" + number + ",\"p\":" + partition;
        String due = "";
        if (random.nextInt(5) == 0) {
            long delayMs = 1 + random.nextInt(MAX_DELAY_MS);
            boolean isAbsolute = random.nextBoolean();
            byte[] value = Long.toString(isAbsolute ? now + delayMs : delayMs).getBytes(StandardCharsets.UTF_8);
            record.headers().add(isAbsolute ? "ottla-deliver-at" : "ottla-deliver-after", value);
            due = time("due", now + delayMs);
        }
        journal.note("producer", "send", fields + due);
        producer.send(record, (stored, failure) -> {
            if (failure == null) {
                journal.note("producer", "ack", fields + ",\"o\":" + stored.offset());
            } else {
                journal.note("producer", "unknown", fields + Journal.error(failure));
            }
        });
    }

    private void work(String worker) {
        var settings = settings(Map.of(
                "group.id", group, "share.acknowledgement.mode", "explicit", "max.poll.records", MAX_POLL_RECORDS));
        journal.note(worker, "member", ",\"group\":\"" + group + "\"");
        while (true) {
            var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            try (consumer) {
                consumer.subscribe(List.of(topic));
                consume(worker, consumer);
            } catch (KafkaException failure) {
                journal.note(worker, "trouble", Journal.error(failure));
            }
        }
    }

    private void consume(String worker, KafkaShareConsumer<String, String> consumer) {
        long fetchedSince = System.currentTimeMillis();
        while (true) {
            long began = System.currentTimeMillis();
            ConsumerRecords<String, String> records = consumer.poll(Duration.ofSeconds(1));
            if (!records.isEmpty()) {
                process(worker, consumer, records, fetchedSince);
            }
            // A poll that is not full empties the prefetch buffer, so only the requests in flight are older.
            if (records.count() < MAX_POLL_RECORDS) {
                fetchedSince = began - REQUEST_TIMEOUT_MS;
            }
        }
    }

    private void process(
            String worker, KafkaShareConsumer<String, String> consumer, ConsumerRecords<String, String> records,
            long fetchedSince) {
        Map<Integer, List<String>> rows = new HashMap<>();
        for (ConsumerRecord<String, String> record : records) {
            int number = Integer.parseInt(record.value().split(":")[1]);
            AcknowledgeType verdict = verdict(number);
            consumer.acknowledge(record, verdict);
            rows.computeIfAbsent(record.partition(), partition -> new ArrayList<>())
                    .add("[" + record.offset() + ",\"job:" + number + "\",\"" + verdict + "\"]");
        }
        rows.forEach((partition, own) -> journal.note(
                worker, "delivered", ",\"p\":" + partition + ",\"r\":" + own + time("since", fetchedSince)));
        consumer.commitSync(Duration.ofMillis(2 * REQUEST_TIMEOUT_MS)).forEach((partition, failure) -> {
            String fields = ",\"p\":" + partition.partition() + failure.map(Journal::error).orElse("");
            journal.note(worker, failure.isEmpty() ? "confirmed" : "unconfirmed", fields);
        });
    }

    /** Some records are never accepted, so that each of them needs a dead letter. */
    private AcknowledgeType verdict(int number) {
        return switch (number % 25) {
            case 0, 1 -> AcknowledgeType.REJECT;
            case 2 -> AcknowledgeType.RELEASE;
            default -> random.nextInt(8) == 0 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
        };
    }

    private static String time(String name, long unixMs) {
        return ",\"" + name + "\":" + unixMs / 1000.0;
    }
}
