"""The SQS API on clusters with default settings, whose brokers stop, die and lose power."""

import itertools
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import botocore.exceptions
import pytest

from harness import sqs
from harness.cluster import Cluster
from harness.disks import simulate_reboot
from harness.sqs import Queue, bodies, receive_count
from harness.tools import run
from harness.waiting import eventually
from harness.wire import list_offset

pytestmark = [pytest.mark.ottla_only("SQS"), pytest.mark.own_security("the listener is open"), pytest.mark.timeout(400)]

FAILURES = (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError)


def in_racks(settings, node_id):
    return sqs.with_listener({**settings, "broker.rack": f"rack-{node_id % 3}"}, node_id=node_id)


@pytest.fixture
def cluster():
    with Cluster(3, make=in_racks, defaults={}) as item:
        yield item


def at_each_broker(cluster, name, **attributes):
    clients = {number: sqs.client(broker.sqs) for number, broker in cluster.brokers.items()}
    queue = Queue.create(clients[1], name, **attributes)
    return {number: queue.through(client) for number, client in clients.items()}


def cut_power(cluster):
    for broker in cluster.brokers.values():
        broker.signal(signal.SIGSTOP)
    for broker in cluster.brokers.values():
        broker.kill()
        simulate_reboot(broker)
    cluster.start()


def test_any_broker_serves_a_queue_as_soon_as_it_is_created(cluster):
    for index, (sender, worker, deleter) in enumerate(itertools.permutations(cluster.brokers)):
        queue = at_each_broker(cluster, f"q{index}")
        with ThreadPoolExecutor() as pool:
            poll = pool.submit(queue[worker].take)
            queue[sender].send("a")
            queue[deleter].delete(poll.result())
        assert queue[sender].counts() == (0, 0, 0)


def test_leases_deletions_and_deduplication_outlast_a_leader_and_the_power(cluster):
    queue = at_each_broker(cluster, "q.fifo", ContentBasedDeduplication="true", VisibilityTimeout=600)
    sent = {body: queue[1].send(body, MessageGroupId=body)["MessageId"] for body in "abcde"}
    deleted, first, second, released = (queue[2].take() for _ in range(4))
    queue[3].delete(deleted)
    time.sleep(1)
    leader = cluster.leader("q.fifo")
    cluster.brokers[leader].kill()
    other = queue[leader % 3 + 1]
    cluster.wait_unlisted(leader)
    assert other.send("a", MessageGroupId="a")["MessageId"] == sent["a"]
    other.delete(first)
    assert bodies(other.drain()) == ["e"]
    cluster.brokers[leader].restart()
    eventually(lambda: cluster.is_whole("q.fifo"), 60)
    queue[leader].send("f", MessageGroupId="f")
    cut_power(cluster)
    eventually(lambda: cluster.is_whole("q.fifo"), 60)
    assert queue[1].send("e", MessageGroupId="e")["MessageId"] == sent["e"]
    assert bodies(queue[2].drain(wait=3)) == ["f"]
    queue[3].delete(second)
    queue[1].hide(released, 0)
    assert [(message["Body"], receive_count(message)) for message in queue[2].drain()] == [("d", 2)]
    assert queue[3].counts() == (0, 0, 0)


@pytest.mark.long
def test_a_redrive_that_a_frozen_broker_interrupts_leaves_each_job_in_one_queue():
    def with_dead_job(name):
        dead = Queue.create(api, f"{name}-dead")
        queue = Queue.create(api, name, RedrivePolicy=dead.policy(1))
        queue.send("a")
        queue.hide(queue.take(), 0)
        dead.wait_counts(1, 0, 0)
        return queue, dead

    def redrive(pair):
        run([broker.binary(), "queue", "redrive", pair[0].name, "-b", broker.bootstrap], timeout=180)

    with Cluster(6, make=in_racks, defaults={}) as cluster, ThreadPoolExecutor(24) as pool:
        broker = cluster.brokers[1]
        api = sqs.client(broker.sqs, max_pool_connections=24)
        pairs = list(pool.map(with_dead_job, [f"q{number}" for number in range(24)]))
        cluster.brokers[6].signal(signal.SIGSTOP)
        results = pool.map(redrive, pairs)
        time.sleep(14)
        cluster.brokers[6].kill()
        list(results)
        assert [(queue.counts(), dead.counts()) for queue, dead in pairs] == [((1, 0, 0), (0, 0, 0))] * 24


class Traffic:
    """Sends and works through random brokers, and repeats each call until it has an answer."""

    def __init__(self, queues):
        self.queues, self.ends = list(queues.values()), threading.Event()
        self.sent, self.worked, self.turns = [], [], itertools.count()

    def call(self, action):
        deadline = time.monotonic() + 120
        while True:
            try:
                return action(self.queues[next(self.turns) % len(self.queues)])
            except FAILURES:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.05)

    def send(self, group):
        for number in itertools.takewhile(lambda _: not self.ends.is_set(), itertools.count()):
            body = f"{group} {number}"
            self.call(lambda queue, body=body: queue.send(body, MessageGroupId=group))
            self.sent.append(body)
            time.sleep(0.02)

    def work(self):
        while not self.ends.is_set():
            for message in self.call(lambda queue: queue.receive(wait=1)):
                self.worked.append(message["Body"])
                self.call(lambda queue, message=message: queue.delete(message))

    def wait_progress(self):
        count = len(self.worked)
        eventually(lambda: len(self.worked) > count + 50, 90)


@pytest.mark.parametrize("size", [3, pytest.param(6, marks=pytest.mark.long)])
def test_a_fifo_queue_loses_and_reorders_nothing_while_each_broker_dies(size):
    with Cluster(size, make=in_racks, defaults={}) as cluster, ThreadPoolExecutor(8) as pool:
        queues = at_each_broker(cluster, "q.fifo", ContentBasedDeduplication="true", VisibilityTimeout=20)
        traffic = Traffic(queues)
        tasks = [pool.submit(traffic.send, group) for group in "abc"] + [pool.submit(traffic.work) for _ in range(3)]
        try:
            for number, broker in cluster.brokers.items():
                traffic.wait_progress()
                broker.kill() if number % 2 else broker.stop()
                traffic.wait_progress()
                broker.restart()
                eventually(lambda: cluster.is_whole("q.fifo") and cluster.is_whole("__share_group_state"), 60)
        finally:
            traffic.ends.set()
        for task in tasks:
            task.result()
        eventually(lambda: traffic.worked.extend(bodies(queues[1].drain())) or queues[1].counts() == (0, 0, 0), 60)
        for group in "abc":
            first_runs = dict.fromkeys(body for body in traffic.worked if body.startswith(group))
            assert list(first_runs) == [body for body in traffic.sent if body.startswith(group)]
        with cluster.to_leaders("q.fifo")(0) as wire:
            assert list_offset(wire, "q.fifo", -1)["Offset"] == len(traffic.sent)
