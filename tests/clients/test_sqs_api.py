"""The SQS API of one broker, through boto3."""

import json
import re
import socket
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import sqs
from harness.cli import Shell
from harness.disks import fill, small_disk
from harness.queues import Member
from harness.sqs import Queue, bodies, receive_count, refused
from harness.tools import run
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("SQS"), pytest.mark.own_security("the listener is open")]

MIB = 1 << 20


@pytest.fixture(scope="module")
def server():
    with sqs.with_listener() as item:
        yield item


@pytest.fixture(scope="module")
def api(server):
    return sqs.client(server.sqs, max_pool_connections=50)


@pytest.fixture
def shell(server, tmp_path):
    return Shell(tmp_path, server.bootstrap)


@pytest.fixture
def queue(api, name):
    return Queue.create(api, name)


@pytest.fixture
def fifo(api, name):
    return Queue.create(api, f"{name}-f.fifo", ContentBasedDeduplication="true")


@pytest.fixture
def linked(api, name):
    """A queue whose messages have two attempts, and its dead-letter queue."""
    dead = Queue.create(api, f"{name}-dead")
    return Queue.create(api, name, RedrivePolicy=dead.policy(2)), dead


def text(value, kind="String"):
    return {"DataType": kind, "StringValue": value}


def curl(server, *arguments):
    *body, status = run(["curl", "-sS", "-w", "\n%{http_code}", server.sqs, *arguments]).split("\n")
    return int(status), "\n".join(body)


def metrics(server):
    with urllib.request.urlopen(f"{server.http}/metrics") as response:
        return response.read().decode()


def fail_all(queue, attempts):
    for _ in range(attempts):
        queue.hide(queue.take(), 0)


def test_a_message_arrives_as_it_was_sent(queue):
    attributes = {"a": text("é"), "n": text("7", "Number.int"), "b": {"DataType": "Binary", "BinaryValue": b"\0\xff"}}
    trace = {"AWSTraceHeader": text("Root=1-5759e988-bd862e3fe1be46a994272793")}
    sent = queue.send("日本\r\n<&>🙂", MessageAttributes=attributes, MessageSystemAttributes=trace)
    message = queue.take()
    assert (message["Body"], message["MessageAttributes"]) == ("日本\r\n<&>🙂", attributes)
    assert (message["MessageId"], message["MD5OfBody"]) == (sent["MessageId"], sent["MD5OfMessageBody"])
    assert message["MD5OfMessageAttributes"] == sent["MD5OfMessageAttributes"]
    assert message["Attributes"]["AWSTraceHeader"] == trace["AWSTraceHeader"]["StringValue"]
    assert queue.counts() == (0, 1, 0)
    queue.delete(message)
    queue.delete(message)
    assert queue.counts() == (0, 0, 0)
    assert "Messages" not in queue.receive_message()


def test_the_largest_messages_pass(queue):
    queue.send("\n" * MIB)
    queue.send_all(["x" * (MIB // 10)] * 10)
    assert sorted(map(len, bodies(queue.drain()))) == [MIB // 10] * 10 + [MIB]
    with refused("InvalidParameterValue", "1048576"):
        queue.send("x" * (MIB + 1))
    with refused("BatchRequestTooLong"):
        queue.send_all(["x" * (MIB // 2 + 1)] * 2)


def test_a_message_returns_after_its_visibility_timeout(queue):
    queue.send("a")
    started, first = time.monotonic(), queue.take(VisibilityTimeout=2)
    second = queue.take()
    assert time.monotonic() - started >= 2 and receive_count(second) == 2
    with refused("MessageNotInflight"):
        queue.hide(first, 100)
    queue.delete(first)
    assert queue.counts() == (0, 0, 0)


def test_without_a_policy_a_message_has_any_number_of_attempts(queue):
    queue.send("a")
    for count in range(1, 31):
        message = queue.take()
        assert receive_count(message) == count
        queue.hide(message, 0)


def test_an_extended_timeout_keeps_a_message_hidden(queue):
    queue.send("a")
    queue.hide(queue.take(VisibilityTimeout=3), 43_200)
    assert queue.receive(wait=4) == []


def test_delays(api, name):
    queue = Queue.create(api, name, DelaySeconds=900)
    queue.send("late")
    started = time.monotonic()
    queue.send("soon", DelaySeconds=2)
    queue.send("now", DelaySeconds=0)
    assert [queue.take()["Body"] for _ in range(2)] == ["now", "soon"]
    assert time.monotonic() - started >= 1.99
    assert queue.counts() == (0, 2, 1)


def test_a_batch_reports_each_entry(queue):
    result = queue.send_message_batch(Entries=[{"Id": "a", "MessageBody": "x"}, {"Id": "b", "MessageBody": "\0"}])
    assert [entry["Id"] for entry in result["Successful"]] == ["a"]
    assert [(entry["Id"], entry["Code"]) for entry in result["Failed"]] == [("b", "InvalidMessageContents")]
    entries = [{"Id": "a", "ReceiptHandle": "x"}, {"Id": "b", "ReceiptHandle": queue.take()["ReceiptHandle"]}]
    result = queue.delete_message_batch(Entries=entries)
    assert ([entry["Id"] for entry in result["Failed"]], queue.counts()) == (["a"], (0, 0, 0))


def test_each_waiting_poll_gets_one_message(queue):
    with ThreadPoolExecutor(30) as pool:
        polls = [pool.submit(queue.take) for _ in range(30)]
        queue.send_all([str(number) for number in range(30)])
        assert sorted(int(poll.result()["Body"]) for poll in polls) == list(range(30))


def test_the_poll_of_a_dead_worker_uses_no_attempt(server, queue):
    body = json.dumps({"QueueUrl": queue.url, "WaitTimeSeconds": 20})
    head = f"POST / HTTP/1.1\r\nHost: h\r\nX-Amz-Target: AmazonSQS.ReceiveMessage\r\nContent-Length: {len(body)}\r\n"
    with socket.create_connection(("127.0.0.1", server.ports[2])) as worker:
        worker.sendall(f"{head}\r\n{body}".encode())
        assert queue.receive(wait=1) == []
    assert queue.receive(wait=1) == []
    queue.send("a")
    assert [receive_count(message) for message in queue.receive(wait=5)] == [1]


def test_a_poll_ends_with_its_queue(api, queue):
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(queue.receive, wait=20)
        assert queue.receive(wait=1) == []
        queue.delete_queue()
        Queue.create(api, queue.name).send("new")
        with refused("NonExistentQueue"):
            poll.result()
    assert receive_count(queue.take()) == 1


def test_a_fifo_queue_keeps_the_order_of_each_group(fifo):
    for body in "a1", "b1", "a2", "b2", "a3":
        fifo.send(body, MessageGroupId=body[0])
    first = fifo.take()
    assert (first["Body"], bodies(fifo.receive()), fifo.receive()) == ("a1", ["b1", "b2"], [])
    fifo.hide(first, 0)
    again = fifo.receive()
    assert bodies(again) == ["a1", "a2", "a3"]
    fifo.hide(again[0], 0)
    assert fifo.receive() == [], "the group has messages in flight"
    for message in again[1:]:
        fifo.hide(message, 0)
    assert bodies(fifo.drain()) == ["a1", "a2", "a3"]


def test_a_fifo_queue_gets_no_more_partitions(fifo, shell):
    assert b"FIFO queue" in shell(f"ottla topic alter {fifo.name} --partitions 4", status=1)


def test_a_duplicate_gets_the_first_id_and_its_own_digest(fifo):
    first, second = (fifo.send(body, MessageGroupId="g", MessageDeduplicationId="d") for body in "ab")
    assert (first["MessageId"], first["SequenceNumber"]) == (second["MessageId"], second["SequenceNumber"])
    assert second["MD5OfMessageBody"] == "92eb5ffee6ae2fec3ad71c777531578f"
    fifo.send_all(["c", "c", "d"], MessageGroupId="g")
    assert bodies(fifo.drain()) == ["a", "c", "d"]
    fifo.send("c", MessageGroupId="g")
    assert fifo.counts() == (0, 0, 0)


def test_a_message_goes_to_its_dead_letter_queue_and_back(api, linked):
    queue, dead = linked
    sent = queue.send("a", MessageAttributes={"n": text("1", "Number")})
    fail_all(queue, 2)
    letter = dead.take()
    assert (letter["MessageId"], letter["MessageAttributes"]) == (sent["MessageId"], {"n": text("1", "Number")})
    assert letter["Attributes"]["DeadLetterQueueSourceArn"] == queue.arn
    assert dead.list_dead_letter_source_queues()["queueUrls"] == [queue.url]
    dead.hide(letter, 0)
    api.start_message_move_task(SourceArn=dead.arn)
    again = queue.take()
    assert (again["Body"], again["MessageAttributes"], receive_count(again)) == ("a", letter["MessageAttributes"], 1)

    def task():
        (result,) = api.list_message_move_tasks(SourceArn=dead.arn)["Results"]
        return result["Status"], result["ApproximateNumberOfMessagesMoved"]

    eventually(lambda: task() == ("COMPLETED", 1))
    assert dead.counts() == (0, 0, 0)


def test_dead_jobs_wait_for_a_deleted_dead_letter_queue(api, linked):
    queue, dead = linked
    dead.delete_queue()
    queue.send("a")
    fail_all(queue, 2)
    assert json.loads(queue.attributes()["RedrivePolicy"]) == json.loads(dead.policy(2))
    assert queue.counts() == (0, 1, 0)
    assert Queue.create(api, dead.name).take()["Body"] == "a"


def test_removing_a_policy_returns_the_jobs_that_wait_for_its_queue(linked):
    queue, dead = linked
    dead.delete_queue()
    queue.send("a")
    fail_all(queue, 2)
    queue.set_queue_attributes(Attributes={"RedrivePolicy": ""})
    assert receive_count(queue.take()) == 3


def test_the_backlog_of_a_deleted_queue_leaves_no_letter(api, server, linked):
    queue, dead = linked
    queue.send("a")
    eventually(lambda: re.search(rf'group="{queue.name}",.*state="available".* 1\n', metrics(server)), 60, pause=0.5)
    queue.delete_queue()
    Queue.create(api, queue.name, RedrivePolicy=dead.policy(2))
    assert dead.receive(wait=8) == []


def test_jobs_that_were_removed_unfinished_leave_a_notice(linked, shell):
    queue, dead = linked
    queue.send_all(["a", "b"])
    queue.wait_counts(2, 0, 0)
    shell(f"ottla topic trim {queue.name} --before end")
    notice = json.loads(dead.take()["Body"])
    assert (notice["__dlq.errors.topic"], notice["__dlq.errors.record.count"]) == (queue.name, "2")


def test_a_move_returns_a_job_to_a_queue_that_was_created_again(api, linked):
    queue, dead = linked
    queue.send("a")
    fail_all(queue, 2)
    dead.wait_counts(1, 0, 0)
    queue.delete_queue()
    Queue.create(api, queue.name, RedrivePolicy=dead.policy(2))
    api.start_message_move_task(SourceArn=dead.arn)
    assert queue.take()["Body"] == "a"


def test_a_queue_with_kafka_consumers_is_not_deleted(server, queue):
    queue.send("a")
    Member(server.bootstrap, queue.name, queue.name)
    with refused("UnsupportedOperation", "Kafka consumers"):
        queue.delete_queue()
    assert queue.take()["Body"] == "a"


@pytest.mark.root
def test_deleting_a_queue_frees_a_full_disk():
    with small_disk(200) as disk, sqs.with_listener(data_dirs=[disk / "data"]) as server:
        api = sqs.client(server.sqs)
        large, other = Queue.create(api, "large"), Queue.create(api, "other")
        for _ in range(50):
            large.send("x" * MIB)
        assert large.counts() == (50, 0, 0)
        fill(disk)
        with refused("ServiceUnavailable"):
            other.send("x" * MIB)
        large.delete_queue()
        Queue.create(api, "large").send("a")


def test_a_move_passes_over_what_its_destination_cannot_take(api, linked, shell, name):
    dead, other = linked[1], Queue.create(api, f"{name}-other")
    lines = b"".join(b"x" * size + b"\n" for size in (MIB + 1, 700_000, 700_000, 1))
    shell(f"ottla produce {dead.name} --compression zstd", stdin=lines)
    api.start_message_move_task(SourceArn=dead.arn, DestinationArn=other.arn)
    eventually(lambda: api.list_message_move_tasks(SourceArn=dead.arn)["Results"][0]["Status"] == "FAILED")
    assert [list(map(len, bodies(queue.drain()))) for queue in (other, dead)] == [[700_000, 700_000, 1], [MIB + 1]]


def test_a_cancelled_move_loses_nothing(api, linked, name):
    dead, other = linked[1], Queue.create(api, f"{name}-other")
    dead.send_all([str(number) for number in range(60)])
    move = {"SourceArn": dead.arn, "DestinationArn": other.arn, "MaxNumberOfMessagesPerSecond": 1}
    handle = api.start_message_move_task(**move)["TaskHandle"]
    with refused("InvalidParameterValue", "already"):
        api.start_message_move_task(**move)
    api.cancel_message_move_task(TaskHandle=handle)
    eventually(lambda: api.list_message_move_tasks(SourceArn=dead.arn)["Results"][0]["Status"] == "CANCELLED")
    left = bodies(dead.drain())
    assert left and sorted(map(int, left + bodies(other.drain()))) == list(range(60))


@pytest.mark.parametrize("is_linked_by_cli", [False, True])
def test_a_dead_job_ends_in_both_protocols_at_once(linked, shell, is_linked_by_cli):
    queue, dead = linked
    if is_linked_by_cli:
        queue.set_queue_attributes(Attributes={"RedrivePolicy": ""})
        shell(f"ottla queue alter {queue.name} --dead-letter-topic {dead.name} --max-deliveries 2")
        assert json.loads(queue.attributes()["RedrivePolicy"]) == json.loads(dead.policy(2))
    for body in "ab":
        queue.send(body)
        fail_all(queue, 2)
    dead.wait_counts(2, 0, 0)
    dead.delete(dead.take())
    shell(f"ottla queue redrive {queue.name}")
    assert (bodies(queue.drain()), dead.counts()) == (["b"], (0, 0, 0))


def test_a_purge_ends_waiting_delayed_and_running_messages(queue):
    queue.send_all(["a", "b"])
    queue.send("c", DelaySeconds=900)
    running = queue.take()
    queue.purge_queue()
    assert queue.counts() == (0, 0, 0)
    queue.send("d")
    queue.delete(running)
    assert bodies(queue.drain()) == ["d"]


def test_a_receipt_changes_no_other_queue(api, queue, name):
    other = Queue.create(api, f"{name}-other")
    queue.send("old")
    old = queue.take()
    with refused("ReceiptHandleIsInvalid"):
        other.delete(old)
    queue.delete_queue()
    Queue.create(api, name).send("new")
    queue.delete(old)
    assert bodies(queue.drain()) == ["new"]


def test_workers_create_their_queue_at_once(api, server, name):
    with ThreadPoolExecutor(20) as pool:
        urls = set(pool.map(lambda _: Queue.create(api, name, VisibilityTimeout=1800).url, range(20)))
    assert urls == {f"{server.sqs}/000000000000/{name}"}
    with refused("QueueAlreadyExists", "VisibilityTimeout"):
        Queue.create(api, name, VisibilityTimeout=5)


def test_attributes_tags_and_lists(api, name):
    queues = [Queue.create(api, f"{name}-l{index}") for index in range(3)]
    pages = api.get_paginator("list_queues").paginate(QueueNamePrefix=f"{name}-l", PaginationConfig={"PageSize": 2})
    assert [page["QueueUrls"] for page in pages] == [[queues[0].url, queues[1].url], [queues[2].url]]
    queue = queues[0]
    assert "MessageRetentionPeriod" not in queue.attributes()
    wanted = {"VisibilityTimeout": "0", "MessageRetentionPeriod": "60", "MaximumMessageSize": "1024"}
    queue.set_queue_attributes(Attributes=wanted)
    assert queue.attributes().items() >= wanted.items()
    queue.tag_queue(Tags={"a=&": "é ,", "b": ""})
    queue.untag_queue(TagKeys=["b"])
    assert queue.list_queue_tags()["Tags"] == {"a=&": "é ,"}
    queue.delete_queue()
    with pytest.raises(api.exceptions.QueueDoesNotExist):
        api.get_queue_url(QueueName=queue.name)
    assert "Tags" not in Queue.create(api, queue.name).list_queue_tags()


REFUSALS = [
    ("send_message", {"MessageBody": ""}, "MissingParameter", "MessageBody"),
    ("send_message", {"MessageBody": "\x1b"}, "InvalidMessageContents", ""),
    ("send_message", {"MessageBody": "a", "DelaySeconds": 901}, "InvalidParameterValue", "DelaySeconds"),
    ("send_message", {"MessageBody": "a", "MessageDeduplicationId": "d"}, "InvalidParameterValue", "FIFO"),
    ("send_message", {"MessageBody": "a", "MessageAttributes": {"ottla-ttl": text("1")}}, "Value", "reserved"),
    ("send_message", {"MessageBody": "a", "MessageAttributes": {"n": text("x", "Number")}}, "Value", "number"),
    ("send_message_batch", {"Entries": []}, "EmptyBatchRequest", ""),
    ("send_message_batch", {"Entries": [{"Id": "a", "MessageBody": "a"}] * 2}, "BatchEntryIdsNotDistinct", ""),
    ("send_message_batch", {"Entries": [{"Id": "a", "MessageBody": "a"}] * 11}, "TooManyEntriesInBatchRequest", ""),
    ("receive_message", {"MaxNumberOfMessages": 11}, "InvalidParameterValue", "MaxNumberOfMessages"),
    ("receive_message", {"WaitTimeSeconds": 21}, "InvalidParameterValue", "WaitTimeSeconds"),
    ("receive_message", {"VisibilityTimeout": -1}, "InvalidParameterValue", "VisibilityTimeout"),
    ("get_queue_attributes", {"AttributeNames": ["Colour"]}, "InvalidAttributeName", "Colour"),
    ("set_queue_attributes", {"Attributes": {"VisibilityTimeout": "43201"}}, "InvalidAttributeValue", "Visibility"),
    ("set_queue_attributes", {"Attributes": {"KmsMasterKeyId": "k"}}, "InvalidAttributeName", "KmsMasterKeyId"),
    ("set_queue_attributes", {"Attributes": {"Policy": "{}"}}, "InvalidAttributeName", "Policy"),
    ("set_queue_attributes", {"Attributes": {"RedrivePolicy": "{"}}, "InvalidParameterValue", "RedrivePolicy"),
    ("remove_permission", {"Label": "a"}, "UnsupportedOperation", "RemovePermission"),
]


def test_bad_input_gets_the_error_of_sqs_and_changes_nothing(api, queue):
    before = queue.attributes()
    for action, parameters, code, named in REFUSALS:
        with refused(code, named):
            getattr(queue, action)(**parameters)
    assert queue.attributes() == before
    for bad in "a b", "x" * 81, "a.b", "plain.fifo":
        with refused("InvalidParameterValue", "QueueName"):
            api.create_queue(QueueName=bad)


def test_a_topic_of_kafka_clients_is_neither_adopted_nor_deleted(api, shell, name):
    shell(f"echo a | ottla produce {name}")
    with refused("QueueAlreadyExists", "ottla queue create"):
        Queue.create(api, name)
    shell(f"ottla queue create {name}")
    Queue.create(api, name).delete_queue()
    assert shell(f"ottla consume {name} --from-beginning -n 1") == b"a\n"


def test_a_declared_queue_serves_both_protocols(api, server, shell, name):
    shell(f"ottla queue create {name} --partitions 3 --max-deliveries 2")
    queue = Queue(api, api.get_queue_url(QueueName=name)["QueueUrl"])
    shell(rf"printf 'a\n\xff\n' | ottla produce {name} -H h=v")
    received = {message["Body"]: message["MessageAttributes"] for message in queue.drain()}
    assert received == {"a": {"h": text("v")}, "/w==": {"h": text("v"), "ottla-encoding": text("base64")}}
    queue.send("for Kafka")
    assert shell(f"ottla consume {name} --queue {name} -n 1") == b"for Kafka\n"
    queue.send("poison")
    fail_all(queue, 2)
    eventually(lambda: b"poison" in shell(f"ottla queue jobs {name} --state dead"))
    shell(f"ottla queue redrive {name}")
    assert bodies(queue.drain()) == ["poison"]


def test_the_controls_of_a_queue_hold_for_sqs_workers(api, server, shell, name):
    shell(f"ottla queue create {name} --max-in-flight 2")
    queue = Queue.create(api, name)
    queue.send_all(list("abcd"))
    running = [queue.take(), queue.take()]
    assert queue.receive(wait=2) == []
    eventually(lambda: f'ottla_group_members{{group="{name}"}} 1' in metrics(server), 60, pause=0.5)
    shell(f"ottla queue pause {name}")
    for message in running:
        queue.delete(message)
    assert queue.receive(wait=2) == []
    shell(f"ottla queue resume {name}")
    assert sorted(bodies(queue.drain(wait=3))) == ["c", "d"]


def test_curl_works_and_a_web_page_does_not(server, queue):
    form = ["-d", "Action=SendMessage", "-d", f"QueueUrl={queue.name}", "--data-urlencode"]
    assert curl(server, *form, "MessageBody=a & <b>")[0] == 200
    assert curl(server, *form, "MessageBody=page", "-H", "Origin: https://example.com")[0] == 403
    assert curl(server, *form, "MessageBody=image", "--get")[0] == 400
    receive = ["-H", "X-Amz-Target: AmazonSQS.ReceiveMessage", "-d"]
    status, body = curl(server, *receive, json.dumps({"QueueUrl": queue.name, "WaitTimeSeconds": 20}))
    assert (status, bodies(json.loads(body)["Messages"]), queue.counts()) == (200, ["a & <b>"], (0, 1, 0))
    status, body = curl(server, *receive, '{"QueueUrl": "q", "Wait": 1}')
    assert status == 400 and "Wait" in body


def test_the_first_queue_of_the_guide(server, shell):
    guide = (Path(__file__).parents[2] / "docs/develop/sqs.md").read_text()
    (block,) = re.findall(r"```sh\n(.*?)```", guide, re.DOTALL)
    printed = shell("set -e\n" + block.replace("http://localhost:9324", server.sqs)).decode()
    assert bodies(json.loads(printed[printed.index('{"Messages"') :])["Messages"]) == ["from Kafka", "from curl"]
