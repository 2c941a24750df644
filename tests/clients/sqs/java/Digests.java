import java.util.HashMap;
import java.util.List;
import java.util.Map;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.sqs.SqsClient;
import software.amazon.awssdk.services.sqs.model.MessageAttributeValue;
import software.amazon.awssdk.services.sqs.model.SendMessageBatchRequestEntry;

/** Sends and receives unusual messages. The SDK throws if a digest in a response is wrong. */
class Digests {
    static final String TEXT = "Grüße, 世界 🦦 <&>\"\\\t\r\n";
    static final Map<String, MessageAttributeValue> ATTRIBUTES = Map.of(
            "text", text("String", TEXT),
            "Zone", text("String.région", "ö"),
            "count", text("Number.int", "-42"),
            "price", text("Number", "1.5"),
            "bytes", binary("Binary", new byte[] {0, -1, -128, 10}),
            "bytes.gif", binary("Binary.gif", new byte[] {71, 73, 70}));

    static MessageAttributeValue text(String type, String value) {
        return MessageAttributeValue.builder().dataType(type).stringValue(value).build();
    }

    static MessageAttributeValue binary(String type, byte[] value) {
        return MessageAttributeValue.builder().dataType(type).binaryValue(SdkBytes.fromByteArray(value)).build();
    }

    static SendMessageBatchRequestEntry entry(String id, Map<String, MessageAttributeValue> attributes) {
        return SendMessageBatchRequestEntry.builder()
                .id(id).messageBody(id + TEXT).messageAttributes(attributes).build();
    }

    static void check(Object got, Object expected) {
        if (!expected.equals(got)) {
            throw new AssertionError("got " + got + ", expected " + expected);
        }
    }

    static void main() {
        try (var sqs = SqsClient.create()) {
            var url = sqs.createQueue(request -> request.queueName(System.getenv("QUEUE"))).queueUrl();
            for (var names : List.of(List.of("All"), List.of("count", "bytes"))) {
                sqs.sendMessage(request -> request.queueUrl(url).messageBody(TEXT).messageAttributes(ATTRIBUTES));
                var entries = List.of(entry("full", ATTRIBUTES), entry("bare", Map.of()));
                check(sqs.sendMessageBatch(request -> request.queueUrl(url).entries(entries)).failed(), List.of());

                var selected = new HashMap<>(ATTRIBUTES);
                selected.keySet().removeIf(name -> !names.contains("All") && !names.contains(name));
                var expected = new HashMap<>(Map.of(TEXT, selected, "full" + TEXT, selected, "bare" + TEXT, Map.of()));
                while (!expected.isEmpty()) {
                    var response = sqs.receiveMessage(request -> request.queueUrl(url)
                            .maxNumberOfMessages(10).waitTimeSeconds(20).messageAttributeNames(names));
                    check(response.hasMessages(), true);
                    for (var message : response.messages()) {
                        check(expected.remove(message.body()), message.messageAttributes());
                        sqs.deleteMessage(request -> request.queueUrl(url).receiptHandle(message.receiptHandle()));
                    }
                }
            }
        }
    }
}
