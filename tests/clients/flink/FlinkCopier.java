import java.time.Duration;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies the numbers in NAME-in to NAME-out with Flink's exactly-once sink until it is killed:
 * {@code FlinkCopier BOOTSTRAP NAME NAMING MODE [FLINK_OPTION=VALUE]...}. Any failure of the job ends the process.
 */
public final class FlinkCopier {
    /** The last two modes keep the job in a state in which a test wants to kill it. */
    private enum Mode { NORMAL, NO_COMMITS, NO_CHECKPOINTS }

    public static void main(String[] arguments) {
        try {
            copy(arguments);
        } catch (Throwable error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(1);
    }

    private static void copy(String[] arguments) throws Exception {
        String bootstrap = arguments[0], name = arguments[1];
        Mode mode = Mode.valueOf(arguments[3]);
        Configuration options = new Configuration();
        options.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        // A restart would hide an error that the broker caused.
        options.setString("restart-strategy.type", "none");
        for (int index = 4; index < arguments.length; index++) {
            String[] option = arguments[index].split("=", 2);
            options.setString(option[0], option[1]);
        }
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(options);
        if (mode == Mode.NO_CHECKPOINTS) {
            // Flink commits restored transactions only with checkpointing, so the first checkpoint is postponed instead.
            flink.enableCheckpointing(Duration.ofDays(1).toMillis());
            flink.getCheckpointConfig().setMinPauseBetweenCheckpoints(Duration.ofDays(1).toMillis());
        } else {
            flink.enableCheckpointing(500);
        }
        KafkaSink<String> sink = sink(bootstrap, name, TransactionNamingStrategy.valueOf(arguments[2]));
        flink.fromSource(source(bootstrap, name), WatermarkStrategy.noWatermarks(), "source").uid("source")
            .sinkTo(mode == Mode.NO_COMMITS ? new SinkWithoutCommits(sink) : sink).uid("sink");
        flink.execute(name);
    }

    private static KafkaSource<String> source(String bootstrap, String name) {
        return KafkaSource.<String>builder()
            .setProperties(Connect.to(bootstrap))
            .setProperty("isolation.level", "read_committed")
            .setGroupId(name)
            .setTopics(name + "-in")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
    }

    private static KafkaSink<String> sink(String bootstrap, String name, TransactionNamingStrategy naming) {
        KafkaRecordSerializationSchema<String> records = KafkaRecordSerializationSchema.<String>builder()
            .setTopic(name + "-out")
            .setValueSerializationSchema(new SimpleStringSchema())
            .<String>setPartitioner((number, key, value, topic, partitions) -> Integer.parseInt(number) % partitions.length)
            .build();
        return KafkaSink.<String>builder()
            .setKafkaProducerConfig(Connect.to(bootstrap))
            .setRecordSerializer(records)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(name)
            .setTransactionNamingStrategy(naming)
            .build();
    }
}
