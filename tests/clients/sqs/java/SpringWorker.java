import io.awspring.cloud.sqs.annotation.SqsListener;
import io.awspring.cloud.sqs.listener.SqsHeaders.MessageSystemAttributes;
import io.awspring.cloud.sqs.listener.Visibility;
import io.awspring.cloud.sqs.operations.SqsTemplate;
import java.util.Arrays;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.messaging.support.MessageBuilder;

/** Sends the jobs in its arguments with Spring Cloud AWS, which creates the queue, and works on them. */
@SpringBootConfiguration(proxyBeanMethods = false)
@EnableAutoConfiguration
class SpringWorker {
    record Job(String name) {}

    @SqsListener("${QUEUE}")
    void work(Job job, Visibility visibility,
            @Header(MessageSystemAttributes.SQS_APPROXIMATE_RECEIVE_COUNT) int count) {
        if (job.name().equals("poison") || job.name().equals("flaky") && count == 1) {
            IO.println("failed " + job.name());
            visibility.changeTo(1);
            throw new IllegalStateException("the job failed");
        }
        IO.println("done " + job.name());
    }

    static void main(String[] jobs) {
        var template = SpringApplication.run(SpringWorker.class).getBean(SqsTemplate.class);
        var messages = Arrays.stream(jobs).map(job -> MessageBuilder.withPayload(new Job(job)).build()).toList();
        template.sendMany(System.getenv("QUEUE"), messages);
    }
}
