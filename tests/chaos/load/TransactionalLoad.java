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
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The transactional workload of the Java client, which speaks TV2. load/transactional.py describes it and its arguments. */
public final class TransactionalLoad {
    private static final int TIMEOUT_MS = 5000;

    private final String bootstrap;
    private final String topic;
    private final int partitions;
    private final Journal journal;
    private final String name;
    private final String group;
    private final String idPrefix;
    private volatile boolean draining;

    private TransactionalLoad(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        partitions = Integer.parseInt(arguments[2]);
        journal = new Journal(arguments[3]);
        name = arguments[4];
        group = arguments[5];
        idPrefix = arguments[6];
    }

    /** Runs until standard input ends. */
    public static void main(String[] arguments) throws Exception {
        new TransactionalLoad(arguments).run();
        System.exit(0);
    }

    private void run() throws Exception {
        List<Thread> workers = List.of(new Thread(new Worker("a")), new Thread(new Worker("b")));
        workers.forEach(Thread::start);
        new Thread(this::read).start();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        input.readLine();
        draining = true;
        for (Thread worker : workers) {
            worker.join();
        }
        System.out.println("drained");
        input.transferTo(Writer.nullWriter());
    }

    private KafkaConsumer<String, String> newConsumer(Map<String, Object> more) {
        Map<String, Object> settings = new HashMap<>(Map.of(
                "bootstrap.servers", bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "earliest",
                "enable.auto.commit", false, "request.timeout.ms", TIMEOUT_MS, "enable.metrics.push", false));
        settings.putAll(more);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    private void read() {
        String reader = name + "-reader";
        KafkaConsumer<String, String> consumer = newConsumer(Map.of());
        List<Integer> all = IntStream.range(0, partitions).boxed().toList();
        consumer.assign(all.stream().map(partition -> new TopicPartition(topic, partition)).toList());
        journal.note(reader, "assigned", ",\"p\":" + all);
        while (true) {
            try {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofSeconds(1));
                for (TopicPartition partition : records.partitions()) {
                    List<String> rows = records.records(partition).stream().map(row -> "[" + row.offset() + ",\"" + row.value() + "\"]").toList();
                    journal.note(reader, "poll", ",\"p\":" + partition.partition() + ",\"r\":" + rows);
                }
            } catch (KafkaException failure) {
                journal.note(reader, "trouble", Journal.error(failure));
            }
        }
    }

    /** Runs transactions, and replaces its clients after an error that an abort does not resolve. */
    private final class Worker implements Runnable {
        private final String client;
        private final String transactionalId;
        private final Random random = new Random();
        private KafkaProducer<String, String> producer;
        private KafkaConsumer<String, String> consumer;
        private int transactions;
        private int records;

        private Worker(String suffix) {
            client = name + "-" + suffix;
            transactionalId = idPrefix + "-" + suffix;
        }

        @Override
        public void run() {
            while (proceeds()) {
                try {
                    session();
                } catch (RuntimeException | InterruptedException | TimeoutException failure) {
                    journal.note(client, "trouble", Journal.error(failure));
                }
            }
        }

        private boolean proceeds() {
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(100));
            return !draining;
        }

        private void session() throws InterruptedException, TimeoutException {
            Map<String, Object> settings = Map.of(
                    "bootstrap.servers", bootstrap, "transactional.id", transactionalId, "transaction.timeout.ms", TIMEOUT_MS,
                    "max.block.ms", TIMEOUT_MS, "request.timeout.ms", 3000, "delivery.timeout.ms", 4000, "linger.ms", 2,
                    "enable.metrics.push", false);
            producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
            consumer = newConsumer(Map.of("group.id", group, "session.timeout.ms", 3000, "heartbeat.interval.ms", 500, "max.poll.interval.ms", 10_000));
            try {
                producer.initTransactions();
                consumer.subscribe(List.of(topic));
                while (proceeds()) {
                    transact(consumer.poll(Duration.ofMillis(50)));
                }
            } finally {
                producer.close(Duration.ZERO);
                consumer.close(CloseOptions.timeout(Duration.ofSeconds(1)));
            }
        }

        private void transact(ConsumerRecords<String, String> input) throws InterruptedException, TimeoutException {
            String transaction = ",\"x\":\"" + client + "/" + transactions++ + "\"";
            int[] targets = random.ints(0, partitions).distinct().limit(2).toArray();
            List<ProducerRecord<String, String>> output = IntStream.range(0, 4)
                    .mapToObj(index -> new ProducerRecord<String, String>(topic, targets[index % 2], null, client + ":" + records++))
                    .toList();
            List<String> reads = new ArrayList<>();
            input.forEach(row -> reads.add("[" + row.partition() + "," + row.offset() + ",\"" + row.value() + "\"]"));
            List<String> writes = output.stream().map(row -> "[" + row.partition() + ",\"" + row.value() + "\"]").toList();
            journal.note(client, "begin", transaction + ",\"group\":\"" + group + "\",\"reads\":" + reads + ",\"writes\":" + writes);
            producer.beginTransaction();
            if (write(input, output) && random.nextDouble() >= 0.2) {
                journal.note(client, "commit", transaction);
                producer.commitTransaction();
                journal.note(client, "committed", transaction);
                return;
            }
            journal.note(client, "abort", transaction);
            producer.abortTransaction();
            input.partitions().forEach(partition -> consumer.seek(partition, input.records(partition).get(0).offset()));
        }

        /** Sends the records and the offsets. Returns false if the transaction must be aborted. */
        private boolean write(ConsumerRecords<String, String> input, List<ProducerRecord<String, String>> output)
                throws InterruptedException, TimeoutException {
            try {
                for (var round : List.of(output.subList(0, 1), output.subList(1, output.size()))) {
                    for (Future<RecordMetadata> result : round.stream().map(producer::send).toList()) {
                        result.get(2 * TIMEOUT_MS, TimeUnit.MILLISECONDS);
                    }
                }
                if (!input.isEmpty()) {
                    producer.sendOffsetsToTransaction(input.nextOffsets(), consumer.groupMetadata());
                }
                return true;
            } catch (KafkaException | ExecutionException failure) {
                journal.note(client, "trouble", Journal.error(failure));
                return false;
            }
        }
    }
}
