import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs the cases of test_security_matrix.py in one JVM, and prints a line for each. The first argument lists the
 * URLs of token files, and each further one is the properties file of a case, whose group id is also its topic.
 */
public class SecurityProbe {
    public static void main(String[] arguments) throws InterruptedException {
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", arguments[0]);
        List<Thread> cases = Arrays.stream(arguments).skip(1).map(file -> new Thread(() -> report(file))).toList();
        cases.forEach(Thread::start);
        for (Thread running : cases) {
            running.join();
        }
    }

    static void report(String file) {
        Properties settings = new Properties();
        String result = "OK";
        try {
            settings.load(Files.newBufferedReader(Path.of(file)));
            String topic = settings.getProperty("group.id");
            consume(settings, topic, produce(settings, topic));
        } catch (Exception error) {
            result = error.toString().replace('\n', ' ');
        }
        System.out.println(settings.getProperty("group.id") + " " + result);
    }

    static int produce(Properties settings, String topic) throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.partitionsFor(topic);
            producer.send(new ProducerRecord<>(topic, "value")).get();
            long nanos = (long) (1e9 * Double.parseDouble(settings.getProperty("test.seconds")));
            long start = System.nanoTime();
            int count = 1;
            for (boolean isOver = nanos == 0; !isOver; count++) {
                isOver = System.nanoTime() - start >= nanos;
                producer.send(new ProducerRecord<>(topic, "value")).get();
            }
            return count;
        }
    }

    static void consume(Properties settings, String topic, int count) {
        settings.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            for (int seen = 0; seen < count; ) {
                seen += consumer.poll(Duration.ofSeconds(1)).count();
            }
            consumer.commitSync();
        }
    }
}
