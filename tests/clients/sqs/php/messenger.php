<?php
// Sends the jobs in its arguments with Symfony Messenger, which creates the queue, and then works on them.

require 'Symfony/Component/Messenger/Bridge/AmazonSqs/autoload.php';
require 'Symfony/Component/EventDispatcher/autoload.php';

use Psr\Container\ContainerInterface;
use Symfony\Component\EventDispatcher\EventDispatcher;
use Symfony\Component\Messenger\Bridge\AmazonSqs\Transport\AmazonSqsTransportFactory;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\EventListener\SendFailedMessageForRetryListener;
use Symfony\Component\Messenger\Handler\HandlersLocator;
use Symfony\Component\Messenger\MessageBus;
use Symfony\Component\Messenger\Middleware\HandleMessageMiddleware;
use Symfony\Component\Messenger\Retry\MultiplierRetryStrategy;
use Symfony\Component\Messenger\Transport\Serialization\PhpSerializer;
use Symfony\Component\Messenger\Worker;

final class Job
{
    public function __construct(public readonly string $name)
    {
    }
}

final class Always implements ContainerInterface
{
    public function __construct(private readonly object $service)
    {
    }

    public function get(string $id): object
    {
        return $this->service;
    }

    public function has(string $id): bool
    {
        return true;
    }
}

function work(Job $job): void
{
    static $seen = [];
    $fails = $job->name === 'poison' || $job->name === 'flaky' && !isset($seen[$job->name]);
    $seen[$job->name] = true;
    echo $fails ? 'failed' : 'done', " $job->name\n";
    if ($fails) {
        throw new RuntimeException('the job failed');
    }
}

// Symfony takes the endpoint only from this address, and not from the environment.
$address = str_replace('http://', 'sqs://', getenv('AWS_ENDPOINT_URL')) . '/' . getenv('QUEUE') . '?sslmode=disable';
$options = [
    'region' => getenv('AWS_REGION'),
    'access_key' => getenv('AWS_ACCESS_KEY_ID'),
    'secret_key' => getenv('AWS_SECRET_ACCESS_KEY'),
];
$transport = (new AmazonSqsTransportFactory())->createTransport($address, $options, new PhpSerializer());
foreach (array_slice($argv, 1) as $name) {
    $transport->send(new Envelope(new Job($name)));
}

$events = new EventDispatcher();
$retries = new MultiplierRetryStrategy(maxRetries: 2);
$events->addSubscriber(new SendFailedMessageForRetryListener(new Always($transport), new Always($retries)));
$bus = new MessageBus([new HandleMessageMiddleware(new HandlersLocator([Job::class => ['work']]))]);
(new Worker(['sqs' => $transport], $bus, $events))->run();
