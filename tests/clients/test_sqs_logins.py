"""Access keys, ACLs, quotas and the audit log of the SQS listener."""

import datetime
from concurrent.futures import ThreadPoolExecutor

import botocore.auth
import pytest

from harness import acls, sqs
from harness.acls import Acl
from harness.certificates import Authority
from harness.cli import Shell
from harness.quotas import set_quota
from harness.sqs import Queue, bodies, refused
from harness.tools import run
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("SQS"), pytest.mark.own_security("tests the logins themselves")]


@pytest.fixture(scope="module")
def server():
    with acls.guard(sqs.with_listener()) as item:
        yield item


@pytest.fixture
def shell(server, tmp_path):
    return Shell(tmp_path, server.bootstrap)


@pytest.fixture
def allow(server, name):
    """Gives the user `name` only these permissions on the queue `name`."""

    def replace(topic=(), group=()):
        pairs = [(operation, acls.TOPIC) for operation in topic] + [(operation, acls.GROUP) for operation in group]
        with server.wire() as wire:
            acls.replace(wire, [Acl(*pair, name, acls.PREFIXED, f"User:{name}") for pair in pairs])

    return replace


@pytest.fixture
def key(shell, name):
    return new_key(shell, name)


@pytest.fixture
def queue(server, allow, key, name):
    allow([acls.ALL], [acls.ALL])
    return Queue.create(sqs.client(server.sqs, key), name)


def new_key(shell, user, flags=""):
    return tuple(line.split("=")[1] for line in shell(f"ottla user access-key '{user}' {flags}").decode().split())


def test_only_the_present_key_of_a_user_works(server, shell, queue, key, name):
    def with_key(*other):
        return queue.through(sqs.client(server.sqs, other))

    queue.send("a")
    with refused("SignatureDoesNotMatch"):
        with_key(name, "guess").receive()
    with refused("InvalidClientTokenId"):
        with_key("ANONYMOUS", key[1]).receive()
    assert "MissingAuthenticationToken" in run(["curl", "-sS", server.sqs, "-d", "Action=ListQueues"])
    assert b"--replace" in shell(f"ottla user access-key {name}", status=1)
    replaced = new_key(shell, name, "--replace")
    with refused("SignatureDoesNotMatch"):
        queue.receive()
    assert bodies(with_key(*replaced).drain()) == ["a"]
    shell(f"ottla user delete {name}")
    with refused("InvalidClientTokenId"):
        with_key(*replaced).receive()
    log = server.output(10_000)
    assert any(name in line and "signature" in line for line in log.splitlines())
    assert key[1] not in log and replaced[1] not in log


def test_a_key_ends_with_the_last_password_of_its_user(shell, queue, name):
    shell(f"ottla user create {name}")
    queue.send("a")
    shell(f"ottla user delete {name}")
    with refused("InvalidClientTokenId"):
        queue.send("b")


def test_a_waiting_poll_gets_nothing_once_its_key_is_gone(server, shell, queue, name):
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(queue.receive, wait=20)
        assert queue.receive(wait=1) == []
        shell(f"ottla user access-key {name} --delete && echo secret | ottla produce {name}")
        with refused("InvalidClientTokenId"):
            poll.result()


def test_an_old_signature_is_refused(queue, monkeypatch):
    then = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=16)
    monkeypatch.setattr(botocore.auth, "get_current_datetime", lambda: then)
    with refused("SignatureDoesNotMatch", "expired"):
        queue.send("a")


def test_curl_signs_for_the_subject_of_a_certificate(server, shell):
    key = ":".join(new_key(shell, "CN=a/b, O=c"))
    command = ["curl", "-sS", "--aws-sigv4", "aws:amz:any:sqs", "-u", key, server.sqs]
    assert "<ListQueuesResult>" in run([*command, "-d", "Action=ListQueues"])


def test_each_action_needs_the_permission_of_its_kafka_request(queue, allow, name):
    api = queue.sqs
    actions = {
        "send": lambda: queue.send("a"),
        "receive": queue.receive,
        "describe": queue.attributes,
        "set": lambda: queue.set_queue_attributes(Attributes={"DelaySeconds": "0"}),
        "tag": lambda: queue.tag_queue(Tags={"a": "b"}),
        "purge": queue.purge_queue,
        "create": lambda: Queue.create(api, f"{name}-new"),
        "delete": queue.delete_queue,
    }
    for topic, group, allowed in [
        ([], [], []),
        ([acls.WRITE], [], ["send"]),
        ([acls.READ], [], []),
        ([], [acls.READ], []),
        ([acls.READ], [acls.READ], ["receive", "describe"]),
        ([acls.DESCRIBE], [acls.DESCRIBE, acls.ALTER_CONFIGS], ["describe", "set", "tag"]),
        ([acls.READ], [acls.DELETE], ["describe", "purge"]),
    ]:
        allow(topic, group)
        for action, call in actions.items():
            if action in allowed:
                call()
            else:
                with refused("AccessDenied"):
                    call()
        assert api.list_queues().get("QueueUrls", []) == ([queue.url] if topic or group else [])
    with refused("AccessDenied"):
        api.get_queue_url(QueueName="missing")


def test_the_permissions_of_the_guide_suffice_to_create_link_and_delete_queues(server, allow, key, name):
    api = sqs.client(server.sqs, key)
    allow([acls.CREATE, acls.READ], [acls.DESCRIBE, acls.ALTER_CONFIGS])
    queue, dead = Queue.create(api, name), Queue.create(api, f"{name}-dead")
    policy = {"RedrivePolicy": dead.policy(1)}
    with refused("AccessDenied"):
        queue.set_queue_attributes(Attributes=policy)
    allow([acls.READ, acls.WRITE], [acls.ALTER_CONFIGS])
    queue.set_queue_attributes(Attributes=policy)
    allow([acls.READ, acls.WRITE], [acls.READ, acls.ALTER_CONFIGS])
    queue.send("a")
    queue.hide(queue.take(), 0)
    dead.wait_counts(1, 0, 0)
    api.start_message_move_task(SourceArn=dead.arn)
    assert queue.take()["Body"] == "a"
    allow([acls.DELETE], [acls.DELETE, acls.ALTER_CONFIGS])
    queue.delete_queue()
    assert api.list_queues()["QueueUrls"] == [dead.url]


def test_a_denial_is_in_the_audit_log(server, queue, allow, name):
    allow([acls.READ])
    with refused("AccessDenied", "Write"):
        queue.send("a")
    eventually(lambda: any(f"User:{name}" in line and "Write" in line for line in server.output(500).splitlines()))


def test_a_user_beyond_its_quota_is_throttled(server, queue, name):
    with server.wire() as wire:
        set_quota(wire, {"user": name}, producer_byte_rate=1_000)
    queue.send("x" * 500_000)
    with refused("RequestThrottled", "producer_byte_rate"):
        queue.send("b")
    assert queue.counts() == (1, 0, 0)


def start_move(queue, count, size, **parameters):
    """Returns a function for the status of a task that moves messages from a dead-letter queue to `queue`."""
    dead = Queue.create(queue.sqs, f"{queue.name}-dead")
    queue.set_queue_attributes(Attributes={"RedrivePolicy": dead.policy(1)})
    dead.send_all(["x" * size] * count)
    queue.sqs.start_message_move_task(SourceArn=dead.arn, DestinationArn=queue.arn, **parameters)
    return lambda: queue.sqs.list_message_move_tasks(SourceArn=dead.arn)["Results"][0]


def test_a_move_reports_that_its_user_has_lost_a_permission(queue, allow):
    task = start_move(queue, 200, 1, MaxNumberOfMessagesPerSecond=2)
    eventually(lambda: queue.counts()[0] > 0)
    allow([acls.DESCRIBE], [acls.DESCRIBE])
    eventually(lambda: task()["Status"] == "FAILED")
    assert "lacks" in task()["FailureReason"]
    assert task()["ApproximateNumberOfMessagesMoved"] == queue.counts()[0]


def test_a_move_keeps_to_a_quota(server, queue, name):
    with server.wire() as wire:
        set_quota(wire, {"user": name}, consumer_byte_rate=1_000)
    task = start_move(queue, 12, 2_000)
    eventually(lambda: task()["Status"] != "RUNNING", 90, pause=0.5)
    assert (task()["Status"], queue.counts()) == ("COMPLETED", (12, 0, 0))


def test_the_listener_uses_the_certificate_of_the_broker(tmp_path):
    authority, server = Authority(tmp_path), sqs.with_listener()
    server.settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": authority.issue("localhost").keystore}
    server.settings["ottla.sqs.listener"] = url = server.sqs.replace("http:", "https:")
    with server:
        queue = Queue.create(sqs.client(url, verify=str(authority.certificate)), "q")
        queue.send("a")
        assert (queue.url, queue.take()["Body"]) == (f"{url}/000000000000/q", "a")
