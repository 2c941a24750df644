import com.amazon.sqs.javamessaging.ProviderConfiguration;
import com.amazon.sqs.javamessaging.SQSConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import software.amazon.awssdk.services.sqs.SqsClient;

/** Sends the jobs in its arguments with Amazon's JMS library, and then works on them. */
class JmsWorker {
    static void main(String[] jobs) throws JMSException, InterruptedException {
        var connection = new SQSConnectionFactory(new ProviderConfiguration(), SqsClient.create()).createConnection();
        var session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        var queue = session.createQueue(System.getenv("QUEUE"));
        var producer = session.createProducer(queue);
        for (var job : jobs) {
            var message = session.createTextMessage(job);
            message.setIntProperty("length", job.length());
            producer.send(message);
        }
        session.createConsumer(queue).setMessageListener(JmsWorker::work);
        connection.start();
        Thread.currentThread().join();
    }

    static void work(Message message) {
        try {
            var job = ((TextMessage) message).getText();
            var isIntact = message.getObjectProperty("length").equals(job.length());
            if (!isIntact || job.equals("poison") || job.equals("flaky") && !message.getJMSRedelivered()) {
                IO.println("failed " + job);
                throw new IllegalStateException("the job failed");
            }
            IO.println("done " + job);
        } catch (JMSException error) {
            throw new IllegalStateException(error);
        }
    }
}
