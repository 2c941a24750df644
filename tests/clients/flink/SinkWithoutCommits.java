import java.io.IOException;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.flink.api.connector.sink2.Committer;
import org.apache.flink.api.connector.sink2.CommitterInitContext;
import org.apache.flink.api.connector.sink2.Sink;
import org.apache.flink.api.connector.sink2.StatefulSinkWriter;
import org.apache.flink.api.connector.sink2.SupportsCommitter;
import org.apache.flink.api.connector.sink2.SupportsWriterState;
import org.apache.flink.api.connector.sink2.WriterInitContext;
import org.apache.flink.connector.kafka.sink.KafkaCommittable;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.KafkaWriterState;
import org.apache.flink.core.io.SimpleVersionedSerializer;

/**
 * A Kafka sink that stops between a completed checkpoint and the commit of its transaction, and prints
 * {@code pre-committed TRANSACTIONAL_ID}. That interval is otherwise too short for a test to kill the job in it.
 */
final class SinkWithoutCommits implements Sink<String>, SupportsWriterState<String, KafkaWriterState>, SupportsCommitter<KafkaCommittable> {
    private static final long serialVersionUID = 1;

    private final KafkaSink<String> sink;

    SinkWithoutCommits(KafkaSink<String> sink) {
        this.sink = sink;
    }

    @Override
    public Committer<KafkaCommittable> createCommitter(CommitterInitContext context) {
        Committer<KafkaCommittable> committer = sink.createCommitter(context);
        return new Committer<>() {
            @Override
            public void commit(Collection<CommitRequest<KafkaCommittable>> requests) throws IOException, InterruptedException {
                for (CommitRequest<KafkaCommittable> request : requests) {
                    // A transaction without a producer was restored from the previous process.
                    if (request.getCommittable().getProducer().isPresent()) {
                        System.out.println("pre-committed " + request.getCommittable().getTransactionalId());
                        new CountDownLatch(1).await();
                    }
                    committer.commit(List.of(request));
                }
            }

            @Override
            public void close() {}
        };
    }

    @Override
    public StatefulSinkWriter<String, KafkaWriterState> createWriter(WriterInitContext context) {
        return restoreWriter(context, List.of());
    }

    @Override
    public StatefulSinkWriter<String, KafkaWriterState> restoreWriter(WriterInitContext context, Collection<KafkaWriterState> state) {
        return sink.restoreWriter(context, state);
    }

    @Override
    public SimpleVersionedSerializer<KafkaWriterState> getWriterStateSerializer() {
        return sink.getWriterStateSerializer();
    }

    @Override
    public SimpleVersionedSerializer<KafkaCommittable> getCommittableSerializer() {
        return sink.getCommittableSerializer();
    }
}
