"""Makes the same calls to Ottla, moto and ElasticMQ, and compares the results.

Neither of the two is SQS. Where the servers disagree, the reference decides: the documentation in botocore's model of
SQS. `tests/run sqs-frameworks` installs them and runs this file. OTTLA_TEST_SEED repeats the histories.
"""

import contextlib
import json
import os
import random
import socket
import subprocess
import sys
from typing import NamedTuple

import botocore.exceptions
import pytest

from harness import brokers, sqs
from harness.sqs import Queue
from harness.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.ottla_only("SQS"),
    pytest.mark.own_security("the listener is open"),
    pytest.mark.timeout(900),
]

SEED = int(os.environ.get("OTTLA_TEST_SEED", "1"))
HISTORIES, STEPS = 4, 150
OTTLA, MOTO, ELASTICMQ = "Ottla", "moto", "ElasticMQ"
MIB = 1024 * 1024
LEGACY_CODES = {"NonExistentQueue": "QueueDoesNotExist", "QueueAlreadyExists": "QueueNameExists"}
INVALID, MISSING = "InvalidParameterValue", "MissingParameter"


@contextlib.contextmanager
def running(command, port, log, **variables):
    with log.open("wb") as output:
        options = {"stdout": output, "stderr": output, "env": os.environ | variables}
        process = subprocess.Popen(command, preexec_fn=brokers.die_with_parent, **options)

    def is_listening():
        if process.poll() is not None:
            pytest.fail(log.read_text())
        with socket.create_connection(("127.0.0.1", port)):
            return True

    try:
        eventually(is_listening, 180)
        yield sqs.client(f"http://127.0.0.1:{port}")
    finally:
        process.kill()
        process.wait()


def moto(folder):
    (port,) = brokers.free_ports(1)
    command = [sys.executable, "-m", "moto.server", "--host", "127.0.0.1", "--port", str(port)]
    return running(command, port, folder / "moto.log", MOTO_ALLOW_NONEXISTENT_REGION="true")


def elasticmq(folder):
    (port,) = brokers.free_ports(1)
    settings = {
        "node-address.host": "127.0.0.1",
        "node-address.port": port,
        "rest-sqs.bind-hostname": "127.0.0.1",
        "rest-sqs.bind-port": port,
        "rest-sqs.sqs-limits": "strict",
        "rest-stats.enabled": "false",
    }
    command = ["java", "-XX:TieredStopAtLevel=1", *(f"-D{key}={value}" for key, value in settings.items())]
    command += ["-cp", f"{os.environ['OTTLA_TEST_ELASTICMQ']}/*", "org.elasticmq.server.Main"]
    return running(command, port, folder / "elasticmq.log")


@pytest.fixture(scope="module")
def clients(tmp_path_factory):
    folder = tmp_path_factory.mktemp("oracles")
    with sqs.with_listener() as broker, moto(folder) as first, elasticmq(folder) as second:
        yield {OTTLA: sqs.client(broker.sqs), MOTO: first, ELASTICMQ: second}


def plain_code(code):
    code = code.rsplit(".", 1)[-1]
    return LEGACY_CODES.get(code, code)


def outcome(call, *arguments):
    """The result of a call, or its error code."""
    try:
        return call(*arguments)
    except botocore.exceptions.ClientError as error:
        return plain_code(error.response["Error"]["Code"])


def pick(mapping, *keys):
    return {key: mapping[key] for key in keys if mapping.get(key)}


def is_fifo(queue):
    return queue.name.endswith(".fifo")


# Calls that must be refused


class Refusal(NamedTuple):
    """`call` takes a queue whose name has one of the `suffixes`."""

    code: str
    call: object
    suffixes: tuple = ("", ".fifo")


def message(queue, **changes):
    ids = {"MessageGroupId": "g", "MessageDeduplicationId": "refused"} if is_fifo(queue) else {}
    return {key: value for key, value in ({"MessageBody": "x"} | ids | changes).items() if value is not None}


def sending(**changes):
    return lambda queue: queue.send_message(**message(queue, **changes))


def with_attribute(name="a", kind="String", value="v"):
    return sending(MessageAttributes={name: {"DataType": kind, "StringValue": value}})


def sending_batch(ids, **changes):
    return lambda queue: queue.send_message_batch(Entries=[message(queue, Id=id, **changes) for id in ids])


def deleting_batch(ids):
    return lambda queue: queue.delete_message_batch(Entries=[{"Id": id, "ReceiptHandle": id} for id in ids])


def hiding_batch(ids):
    entries = [{"Id": id, "ReceiptHandle": id, "VisibilityTimeout": 1} for id in ids]
    return lambda queue: queue.change_message_visibility_batch(Entries=entries)


def receiving(**parameters):
    return lambda queue: queue.receive_message(**parameters)


def setting(**attributes):
    return lambda queue: queue.set_queue_attributes(Attributes=attributes)


def creating(pattern, **attributes):
    return lambda queue: queue.sqs.create_queue(QueueName=pattern.format(queue.name), Attributes=attributes)


def elsewhere(call):
    return lambda queue: call(Queue(queue.sqs, queue.url.replace(queue.name, f"no-{queue.name}")))


def redriving_nowhere(queue):
    arn = queue.attributes()["QueueArn"].replace(queue.name, f"no-{queue.name}")
    setting(RedrivePolicy=json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 1}))(queue)


STANDARD, FIFO = ("",), (".fifo",)
ELEVEN = [f"m{index}" for index in range(11)]
ELEVEN_ATTRIBUTES = {name: {"DataType": "String", "StringValue": "v"} for name in ELEVEN}
REFUSALS = {
    "an empty body": Refusal(MISSING, sending(MessageBody="")),
    "a control character": Refusal("InvalidMessageContents", sending(MessageBody="a\x01")),
    "U+FFFE": Refusal("InvalidMessageContents", sending(MessageBody="a\ufffe")),
    "a body over 1 MiB": Refusal(INVALID, sending(MessageBody="x" * (MIB + 1))),
    "a negative delay": Refusal(INVALID, sending(DelaySeconds=-1), STANDARD),
    "a long delay": Refusal(INVALID, sending(DelaySeconds=901), STANDARD),
    "a delay in a FIFO queue": Refusal(INVALID, sending(DelaySeconds=5), FIFO),
    "no group": Refusal(MISSING, sending(MessageGroupId=None), FIFO),
    "a long group": Refusal(INVALID, sending(MessageGroupId="g" * 129), FIFO),
    "a space in a group": Refusal(INVALID, sending(MessageGroupId="a b"), FIFO),
    "a long deduplication id": Refusal(INVALID, sending(MessageDeduplicationId="d" * 129), FIFO),
    "no deduplication id": Refusal(INVALID, sending(MessageDeduplicationId=None), FIFO),
    "deduplication in a standard queue": Refusal(INVALID, sending(MessageDeduplicationId="d"), STANDARD),
    "eleven attributes": Refusal(INVALID, sending(MessageAttributes=ELEVEN_ATTRIBUTES)),
    "an empty attribute": Refusal(INVALID, with_attribute(value="")),
    "an unknown type": Refusal(INVALID, with_attribute(kind="Text")),
    "a number that is none": Refusal(INVALID, with_attribute(kind="Number", value="one")),
    "a reserved attribute name": Refusal(INVALID, with_attribute("AWS.a")),
    "two periods in an attribute name": Refusal(INVALID, with_attribute("a..b")),
    "a space in an attribute name": Refusal(INVALID, with_attribute("a b")),
    "a batch over 1 MiB": Refusal("BatchRequestTooLong", sending_batch("ab", MessageBody="x" * (MIB // 2 + 1))),
    **{
        f"{verb} {label}": Refusal(code, batch(ids))
        for verb, batch in {"send": sending_batch, "delete": deleting_batch, "hide": hiding_batch}.items()
        for label, code, ids in [
            ("no entries", "EmptyBatchRequest", []),
            ("eleven entries", "TooManyEntriesInBatchRequest", ELEVEN),
            ("equal ids", "BatchEntryIdsNotDistinct", "aa"),
            ("an invalid id", "InvalidBatchEntryId", ["a.b"]),
        ]
    },
    "receive none": Refusal(INVALID, receiving(MaxNumberOfMessages=0)),
    "receive eleven": Refusal(INVALID, receiving(MaxNumberOfMessages=11)),
    "a long wait": Refusal(INVALID, receiving(WaitTimeSeconds=21)),
    "a negative wait": Refusal(INVALID, receiving(WaitTimeSeconds=-1)),
    "a long lease": Refusal(INVALID, receiving(VisibilityTimeout=43201)),
    "delete without a receipt": Refusal("ReceiptHandleIsInvalid", lambda queue: queue.delete({"ReceiptHandle": "x"})),
    "hide without a receipt": Refusal("ReceiptHandleIsInvalid", lambda queue: queue.hide({"ReceiptHandle": "x"}, 1)),
    "get an unknown attribute": Refusal(
        "InvalidAttributeName", lambda queue: queue.get_queue_attributes(AttributeNames=["Colour"])
    ),
    "set an unknown attribute": Refusal("InvalidAttributeName", setting(Colour="red")),
    "set a long timeout": Refusal("InvalidAttributeValue", setting(VisibilityTimeout="43201")),
    "set a timeout in words": Refusal("InvalidAttributeValue", setting(VisibilityTimeout="soon")),
    "set a long delay": Refusal("InvalidAttributeValue", setting(DelaySeconds="901")),
    "set a long wait": Refusal("InvalidAttributeValue", setting(ReceiveMessageWaitTimeSeconds="21")),
    "set a short retention": Refusal("InvalidAttributeValue", setting(MessageRetentionPeriod="59")),
    "set a small size": Refusal("InvalidAttributeValue", setting(MaximumMessageSize="1023")),
    "set a policy that is not JSON": Refusal(INVALID, setting(RedrivePolicy="{")),
    "set a missing dead-letter queue": Refusal(INVALID, redriving_nowhere),
    "create with other attributes": Refusal("QueueNameExists", creating("{}", VisibilityTimeout="7"), STANDARD),
    "create with a space": Refusal(INVALID, creating("a {}"), STANDARD),
    "create with a long name": Refusal(INVALID, creating("{:x<81}"), STANDARD),
    "create FIFO without the suffix": Refusal(INVALID, creating("new-{}", FifoQueue="true"), STANDARD),
    "create standard with the suffix": Refusal(INVALID, creating("new-{}"), FIFO),
    **{
        f"{verb} a missing queue": Refusal("QueueDoesNotExist", elsewhere(call))
        for verb, call in {
            "find": lambda queue: queue.sqs.get_queue_url(QueueName=queue.name),
            "send to": sending(),
            "receive from": receiving(),
            "describe": Queue.attributes,
            "change": setting(VisibilityTimeout="1"),
            "purge": lambda queue: queue.purge_queue(),
            "delete": lambda queue: queue.delete_queue(),
            "tag": lambda queue: queue.tag_queue(Tags={"a": "b"}),
        }.items()
    },
}

# The settled differences: what the reference says, and the calls in which each oracle departs from it. Those in valid
# calls are explained where the histories avoid them.
SETTLED = {
    "A body must not be empty": {MOTO: "an empty body", ELASTICMQ: "an empty body"},
    "SendMessage answers a character outside of its list with InvalidMessageContents": dict.fromkeys(
        (MOTO, ELASTICMQ), "a control character, U+FFFE"
    ),
    "InvalidAttributeValue is about the attributes of queues, and is no error of a send or a receive": {
        ELASTICMQ: "a body over 1 MiB, a batch over 1 MiB, eleven attributes, an empty attribute, "
        "a number that is none, receive none, receive eleven, a long wait, a negative wait"
    },
    "A delay is from 0 to 900 s, and a visibility timeout at most 12 hours": {
        MOTO: "a negative delay",
        ELASTICMQ: "a long lease",
    },
    "The ids of groups and for deduplication have up to 128 letters, digits and punctuation marks": {
        MOTO: "a long group, a space in a group, a long deduplication id"
    },
    "MessageDeduplicationId applies only to FIFO queues": {MOTO: "deduplication in a standard queue"},
    "A value must not be empty. The model leaves the limit of ten and the form of numbers to the developer guide, and "
    "ElasticMQ also refuses these": {MOTO: "an empty attribute, eleven attributes, a number that is none"},
    "The name of a message attribute has a limited alphabet, no reserved prefix and no periods in succession": {
        MOTO: "a reserved attribute name, two periods in an attribute name",
        ELASTICMQ: "a reserved attribute name, two periods in an attribute name, a space in an attribute name",
    },
    "A refused message is not stored": {MOTO: "a space in an attribute name"},
    "All three batch actions list the same four errors": {
        MOTO: "delete eleven entries, delete an invalid id, "
        "hide no entries, hide eleven entries, hide equal ids, hide an invalid id",
        ELASTICMQ: "send no entries, send an invalid id, delete no entries, delete an invalid id, "
        "hide no entries, hide an invalid id",
    },
    "InvalidAttributeName means that an attribute does not exist": {
        MOTO: "set an unknown attribute",
        ELASTICMQ: "get an unknown attribute, create with a space, create with a long name, "
        "create FIFO without the suffix, create standard with the suffix",
    },
    "SetQueueAttributes gives the range of each attribute": dict.fromkeys(
        (MOTO, ELASTICMQ),
        "set a long timeout, set a timeout in words, set a long delay, set a long wait, set a short retention, "
        "set a small size",
    ),
    "The reference names no code for a bad RedrivePolicy. The errors that users of SQS have published say "
    "InvalidParameterValue": dict.fromkeys(
        (MOTO, ELASTICMQ), "set a policy that is not JSON, set a missing dead-letter queue"
    ),
    "The name of a standard queue has no period": {MOTO: "create standard with the suffix"},
}


def deviating(label):
    return {server for oracles in SETTLED.values() for server, labels in oracles.items() if label in labels.split(", ")}


def refuse(refusal, queue):
    return outcome(lambda: refusal.call(queue) and None) or "accepted"


@pytest.mark.parametrize(
    ("label", "suffix"), [(label, suffix) for label, refusal in REFUSALS.items() for suffix in refusal.suffixes]
)
def test_an_invalid_call_is_refused(clients, name, label, suffix):
    refusal = REFUSALS[label]
    queues = {server: Queue.create(client, name + suffix) for server, client in clients.items()}
    results = {server: (refuse(refusal, queue), queue.counts()) for server, queue in queues.items()}
    expected = (refusal.code, (0, 0, 0))
    assert {server for server, result in results.items() if result != expected} == deviating(label), results
    queues[OTTLA].delete_queue()


# Random histories

LONG = 3600
TEXTS = ["plain", "Grüße 世界 🦦", "<a b='c'>&amp;\"</a>", " \t\r\n ", "a+b=%20&c", '{"a": "\\n"}', "long " * 1000]
ATTRIBUTES = {
    "text": {"DataType": "String", "StringValue": "ö <&> 🦦"},
    "Text": {"DataType": "String.custom", "StringValue": " v "},
    "n.count": {"DataType": "Number.int", "StringValue": "-42"},
    "n.price": {"DataType": "Number", "StringValue": "1.5"},
    "raw_bytes-1": {"DataType": "Binary", "BinaryValue": b"\x00\xff\x80"},
}
DIGESTS = ("MD5OfMessageBody", "MD5OfMessageAttributes")
SETTINGS = {"VisibilityTimeout": ["600", "43200"], "DelaySeconds": ["0", "0", "0", "900"]}


class Side:
    """One server's queue and dead-letter queue. Its methods return what all servers must agree on.

    The choice of messages for one receive is free, so `receive` continues until there are no more. No timer ends
    during a history: a message is hidden or delayed either for longer, or not at all.
    """

    def __init__(self, client, name, receives):
        self.dead = Queue.create(client, f"dead-{name}")
        policy = {"deadLetterTargetArn": self.dead.attributes()["QueueArn"], "maxReceiveCount": receives}
        redrive = {"RedrivePolicy": json.dumps(policy)} if receives else {}
        self.queue = Queue.create(client, name, VisibilityTimeout=LONG, **redrive)
        self.ids, self.receipts = {}, {}

    def send(self, entry):
        return self.sent(entry, self.queue.send_message(**entry))

    def send_batch(self, entries):
        response = self.queue.send_message_batch(Entries=[{"Id": str(at)} | item for at, item in enumerate(entries)])
        return batch_result(response, lambda item: self.sent(entries[int(item["Id"])], item))

    def sent(self, entry, response):
        self.ids[entry["MessageBody"]] = response["MessageId"]
        return pick(response, *DIGESTS)

    def seen(self, item):
        system = pick(item["Attributes"], "ApproximateReceiveCount", "MessageGroupId", "MessageDeduplicationId")
        has_its_id = item["MessageId"] == self.ids[item["Body"]]
        fields = pick(item, "Body", "MD5OfBody", "MessageAttributes", "MD5OfMessageAttributes")
        return fields | system | {"has its id": has_its_id}

    def receive(self, names):
        """Takes all that is visible. In a FIFO queue, that is the first message of each group."""
        messages = []
        while some := self.queue.receive(1 if is_fifo(self.queue) else 10, MessageAttributeNames=names):
            messages += some
        self.receipts |= {item["Body"]: item["ReceiptHandle"] for item in messages}
        return sorted(map(self.seen, messages), key=lambda item: item["Body"])

    def drain(self):
        """Receives and deletes all that is visible, and keeps the order within each group."""
        order = "MessageGroupId" if is_fifo(self.queue) else "Body"
        return sorted(map(self.seen, self.queue.drain(wait=0)), key=lambda item: item[order])

    def delete(self, body):
        self.queue.delete_message(ReceiptHandle=self.receipts.pop(body))

    def delete_batch(self, bodies):
        entries = [{"Id": str(at), "ReceiptHandle": self.receipts.pop(body)} for at, body in enumerate(bodies)]
        return batch_result(self.queue.delete_message_batch(Entries=entries))

    def receipt(self, body, seconds):
        receipt = self.receipts[body] if seconds else self.receipts.pop(body)
        return {"ReceiptHandle": receipt, "VisibilityTimeout": seconds}

    def hide(self, body, seconds):
        self.queue.change_message_visibility(**self.receipt(body, seconds))

    def hide_batch(self, pairs):
        entries = [{"Id": str(at)} | self.receipt(*pair) for at, pair in enumerate(pairs)]
        return batch_result(self.queue.change_message_visibility_batch(Entries=entries))

    def configure(self, attributes):
        self.queue.set_queue_attributes(Attributes=attributes)
        return pick(self.queue.attributes(), *SETTINGS, "ReceiveMessageWaitTimeSeconds", "FifoQueue")

    def tag(self, tags, removed):
        self.queue.tag_queue(Tags=tags)
        self.queue.untag_queue(TagKeys=removed)
        return self.queue.list_queue_tags().get("Tags", {})

    def purge(self):
        self.queue.purge_queue()
        self.receipts.clear()

    def counts(self):
        return self.queue.counts()

    def dead_letters(self, count):
        eventually(lambda: self.dead.counts()[0] >= count, 60)
        found = [pick(item, "Body", "MessageAttributes") for item in self.dead.drain(wait=0)]
        return sorted(found, key=lambda item: item["Body"])


def batch_result(response, summary=lambda item: "done"):
    failed = {item["Id"]: plain_code(item["Code"]) for item in response.get("Failed", [])}
    return failed | {item["Id"]: summary(item) for item in response.get("Successful", [])}


class History:
    def __init__(self, sides, seed, kind):
        self.sides, self.random, self.sent, self.is_purged = sides, random.Random(seed), 0, False
        self.is_fifo, self.kind = is_fifo(sides[OTTLA].queue), kind

    def call(self, method, *arguments):
        print(method, f"{arguments!r}".replace(TEXTS[-1], "long ..."))
        results = {server: outcome(getattr(side, method), *arguments) for server, side in self.sides.items()}
        for oracle in results.keys() - {OTTLA}:
            assert results[OTTLA] == results[oracle], f"{method} differs from {oracle}"

    def some(self, items, least=0):
        return self.random.sample(list(items), self.random.randint(least, min(len(items), 10)))

    def entry(self):
        self.sent += 1
        entry = {"MessageBody": f"{self.sent:04} {self.random.choice(TEXTS)}"}
        if names := self.some(ATTRIBUTES):
            entry["MessageAttributes"] = {name: ATTRIBUTES[name] for name in names}
        if self.is_fifo:
            is_repeated = self.kind == "duplicates" and self.random.random() < 0.3
            number = self.random.randint(1, self.sent) if is_repeated else self.sent
            entry |= {"MessageGroupId": self.random.choice("abcd"), "MessageDeduplicationId": str(number)}
        elif self.random.random() < 0.1:
            entry["DelaySeconds"] = 900
        return entry

    def step(self):
        choose, held = self.random.choice, sorted(self.sides[OTTLA].receipts)
        weights = {"send": 5, "send_batch": 2, "receive": 5, "counts": 3, "refuse": 4, "drain": 0.5, "configure": 0.5}
        weights |= {"tag": 0.5, "purge": 0 if self.is_purged else 0.1}
        if self.kind == "dead letters":
            # The reference leaves open when a message moves. Ottla does so at once, and the others in a receive.
            weights |= {"counts": 0, "purge": 0}
        if self.kind == "duplicates":
            # The reference keeps an id after its message is deleted. ElasticMQ forgets all ids in a purge.
            weights["purge"] = 0
        if held:
            weights |= {"delete": 3, "delete_batch": 1, "hide": 4, "hide_batch": 2}
        match self.random.choices(list(weights), list(weights.values()))[0]:
            case "send":
                self.call("send", self.entry())
            case "send_batch":
                self.call("send_batch", [self.entry() for _ in range(self.random.randint(1, 10))])
            case "receive":
                self.call("receive", choose([["All"], ["All"], [".*"], [], self.some(ATTRIBUTES)]))
            case "delete":
                self.call("delete", choose(held))
            case "delete_batch":
                self.call("delete_batch", self.some(held, 1))
            case "hide":
                self.call("hide", choose(held), choose([0, 0, LONG]))
            case "hide_batch":
                self.call("hide_batch", [(body, choose([0, 0, LONG])) for body in self.some(held, 1)])
            case "configure":
                # The reference does not say what a new delay does to the older messages of a FIFO queue.
                names = self.some(["VisibilityTimeout"] if self.is_fifo else SETTINGS, 1)
                self.call("configure", {name: choose(SETTINGS[name]) for name in names})
            case "tag":
                self.call("tag", {key: choose(["v", "ö w"]) for key in self.some("abAB", 1)}, self.some("abAB", 1))
            case "purge":
                self.is_purged = True
                self.call("purge")
            case "refuse":
                self.refuse()
            case method:
                self.call(method)

    def refuse(self):
        """Skips the servers that deviate, because an accepted call would change their state."""
        suffix = ".fifo" if self.is_fifo else ""
        label = self.random.choice([label for label, refusal in REFUSALS.items() if suffix in refusal.suffixes])
        print(label)
        for server in self.sides.keys() - deviating(label):
            assert refuse(REFUSALS[label], self.sides[server].queue) == REFUSALS[label].code, server


def test_attributes_are_selected_by_a_prefix(clients, name):
    """The reference gives `bar.*` as an example. ElasticMQ selects nothing with it."""
    sides = {server: Side(clients[server], name, None) for server in (OTTLA, MOTO)}
    history = History(sides, SEED, "standard")
    history.call("send", {"MessageBody": "x", "MessageAttributes": ATTRIBUTES})
    history.call("receive", ["n.*", "text"])


@pytest.mark.parametrize("kind", ["standard", "FIFO", "duplicates", "dead letters"])
@pytest.mark.parametrize("index", range(HISTORIES))
def test_a_random_history_has_the_same_results(clients, name, kind, index):
    print(f"OTTLA_TEST_SEED={SEED}")
    name += ".fifo" if kind in ("FIFO", "duplicates") else ""
    receives = 2 if kind == "dead letters" else None
    sides = {server: Side(client, name, receives) for server, client in clients.items()}
    if kind == "duplicates":
        # The reference keeps an id for five minutes, also after its message is deleted. moto forgets it then.
        del sides[MOTO]
    history = History(sides, f"{SEED} {kind} {index}", kind)
    for _ in range(STEPS):
        history.step()
    history.call("drain")
    history.call("dead_letters", sides[ELASTICMQ].dead.counts()[0])
    history.call("counts")
