// Sends the jobs in its arguments, and then works on them with sqs-consumer.
const { SQS } = require("@aws-sdk/client-sqs");
const { Consumer } = require("sqs-consumer");

async function handleMessage(message) {
  const job = message.Body;
  if (job === "poison" || (job === "flaky" && message.Attributes.ApproximateReceiveCount === "1")) {
    console.log("failed", job);
    throw new Error("the job failed");
  }
  console.log("done", job);
  return message;
}

async function main() {
  const sqs = new SQS();
  const { QueueUrl } = await sqs.getQueueUrl({ QueueName: process.env.QUEUE });
  const Entries = process.argv.slice(2).map((job, index) => ({ Id: `m${index}`, MessageBody: job }));
  await sqs.sendMessageBatch({ QueueUrl, Entries });
  const consumer = Consumer.create({
    queueUrl: QueueUrl,
    batchSize: 10,
    messageSystemAttributeNames: ["ApproximateReceiveCount"],
    terminateVisibilityTimeout: true,
    handleMessage,
  });
  consumer.on("error", (error) => {
    throw error;
  });
  consumer.start();
}

main();
