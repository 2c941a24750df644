<?php
// Sends the jobs in its arguments with AsyncAws, and then works on them.

require 'AsyncAws/Sqs/autoload.php';

// This version does not read AWS_ENDPOINT_URL itself.
$sqs = new AsyncAws\Sqs\SqsClient(['endpoint' => getenv('AWS_ENDPOINT_URL')]);
$queue = ['QueueUrl' => $sqs->getQueueUrl(['QueueName' => getenv('QUEUE')])->getQueueUrl()];
foreach (array_slice($argv, 1) as $job) {
    $attributes = ['job' => ['DataType' => 'Binary', 'BinaryValue' => "\xff$job"]];
    $sqs->sendMessage($queue + ['MessageBody' => $job, 'MessageAttributes' => $attributes])->resolve();
}

$poll = ['WaitTimeSeconds' => 20, 'AttributeNames' => ['All'], 'MessageAttributeNames' => ['All']];
while (true) {
    foreach ($sqs->receiveMessage($queue + $poll)->getMessages() as $message) {
        $job = $message->getBody();
        $receipt = $queue + ['ReceiptHandle' => $message->getReceiptHandle()];
        $isIntact = $message->getMessageAttributes()['job']->getBinaryValue() === "\xff$job";
        $isFirst = $message->getAttributes()['ApproximateReceiveCount'] === '1';
        if (!$isIntact || $job === 'poison' || $job === 'flaky' && $isFirst) {
            echo "failed $job\n";
            $sqs->changeMessageVisibility($receipt + ['VisibilityTimeout' => 0])->resolve();
        } else {
            echo "done $job\n";
            $sqs->deleteMessage($receipt)->resolve();
        }
    }
}
