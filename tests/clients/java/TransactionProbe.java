import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The scenario of test_transactions_clients.py: {@code TransactionProbe BOOTSTRAP NAME GROUP_PROTOCOL}. */
public final class TransactionProbe {
    private final String bootstrap;
    private final String name;

    private TransactionProbe(String bootstrap, String name) {
        this.bootstrap = bootstrap;
        this.name = name;
    }

    public static void main(String[] arguments) {
        TransactionProbe probe = new TransactionProbe(arguments[0], arguments[1]);
        try (KafkaProducer<String, String> producer = probe.producer()) {
            probe.transform(producer, arguments[2]);
            probe.fence(producer);
        }
        probe.printOutput();
    }

    private KafkaProducer<String, String> producer() {
        Properties settings = Connect.to(bootstrap);
        settings.put("transactional.id", name);
        KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private KafkaConsumer<String, String> consumer(Map<String, String> more) {
        Properties settings = Connect.to(bootstrap);
        settings.putAll(Map.of("isolation.level", "read_committed", "enable.auto.commit", "false", "auto.offset.reset", "earliest", "max.poll.records", "1"));
        settings.putAll(more);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    private void begin(KafkaProducer<String, String> producer, String value) {
        producer.beginTransaction();
        for (int partition = 0; partition < 2; partition++) {
            producer.send(new ProducerRecord<>(name + "-out", partition, null, value));
        }
        producer.flush();
    }

    private void transform(KafkaProducer<String, String> producer, String groupProtocol) {
        try (KafkaConsumer<String, String> consumer = consumer(Map.of("group.id", name, "group.protocol", groupProtocol))) {
            consumer.subscribe(List.of(name + "-in"));
            for (Runnable end : List.<Runnable>of(producer::commitTransaction, producer::abortTransaction)) {
                ConsumerRecords<String, String> records = next(consumer);
                begin(producer, records.iterator().next().value());
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                end.run();
            }
        }
    }

    private void fence(KafkaProducer<String, String> zombie) {
        begin(zombie, "zombie");
        try (KafkaProducer<String, String> successor = producer()) {
            try {
                zombie.commitTransaction();
            } catch (ProducerFencedException | InvalidProducerEpochException expected) {
                System.out.println("fenced");
            }
            begin(successor, "successor");
            successor.commitTransaction();
        }
    }

    private void printOutput() {
        try (KafkaConsumer<String, String> consumer = consumer(Map.of("fetch.max.wait.ms", "50"))) {
            consumer.assign(List.of(new TopicPartition(name + "-out", 0)));
            ConsumerRecord<String, String> record;
            do {
                record = next(consumer).iterator().next();
                System.out.println(record.value());
            } while (!record.value().equals("successor"));
        }
    }

    private static ConsumerRecords<String, String> next(KafkaConsumer<String, String> consumer) {
        while (true) {
            ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
            if (!records.isEmpty()) {
                return records;
            }
        }
    }
}
