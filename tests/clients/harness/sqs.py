"""Brokers with an SQS listener, and boto3 clients that reach only those."""

import contextlib
import json

import boto3
import botocore.exceptions
import pytest
from botocore.config import Config

from . import brokers
from .waiting import eventually

REGION = "ottla"


def with_listener(settings=None, **options):
    """Returns a broker that is not started. Its `sqs` is the URL of the listener. `Cluster` takes this as `make`."""
    broker = brokers.Ottla(settings, **options)
    address = f"127.0.0.1:{broker.ports[2]}"
    broker.settings["ottla.sqs.listener"] = address
    broker.sqs = f"http://{address}"
    return broker


def environment(url, key=("any", "any")):
    """The variables with which an SDK uses `url`, and looks for no other endpoint or credentials."""
    return {
        "AWS_ENDPOINT_URL": url,
        "AWS_ENDPOINT_URL_SQS": url,
        "AWS_REGION": REGION,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_ACCESS_KEY_ID": key[0],
        "AWS_SECRET_ACCESS_KEY": key[1],
        "AWS_EC2_METADATA_DISABLED": "true",
    }


def client(url, key=("any", "any"), verify=None, **config):
    """Sends each request once, and leaves all checks to the broker."""
    config = Config(**{"retries": {"total_max_attempts": 1}, "parameter_validation": False, **config})
    session = boto3.Session(aws_access_key_id=key[0], aws_secret_access_key=key[1], region_name=REGION)
    return session.client("sqs", endpoint_url=url, verify=verify, config=config)


@contextlib.contextmanager
def refused(code, text=""):
    """Expects an error whose code ends in `code`, and whose message has `text`."""
    with pytest.raises(botocore.exceptions.ClientError) as caught:
        yield
    error = caught.value.response["Error"]
    assert error["Code"].endswith(code) and text in error["Message"], error


class Queue:
    """Calls the actions of one queue: `queue.send_message(MessageBody="x")`."""

    def __init__(self, sqs, url):
        self.sqs, self.url, self.name = sqs, url, url.rsplit("/", 1)[-1]
        self.arn = f"arn:aws:sqs:{REGION}:000000000000:{self.name}"

    @classmethod
    def create(cls, sqs, name, **attributes):
        if name.endswith(".fifo"):
            attributes["FifoQueue"] = "true"
        attributes = {key: str(value) for key, value in attributes.items()}
        return cls(sqs, sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"])

    def __getattr__(self, action):
        return lambda **parameters: getattr(self.sqs, action)(QueueUrl=self.url, **parameters)

    def through(self, sqs):
        return Queue(sqs, self.url)

    def policy(self, count):
        """A RedrivePolicy that leads to this queue."""
        return json.dumps({"deadLetterTargetArn": self.arn, "maxReceiveCount": count})

    def send(self, body, **parameters):
        return self.send_message(MessageBody=body, **parameters)

    def send_all(self, bodies, **parameters):
        for first in range(0, len(bodies), 10):
            entries = [{"Id": f"m{at}", "MessageBody": body} for at, body in enumerate(bodies[first : first + 10])]
            assert not self.send_message_batch(Entries=[entry | parameters for entry in entries]).get("Failed")

    def receive(self, count=10, wait=0, **parameters):
        everything = {"MessageSystemAttributeNames": ["All"], "MessageAttributeNames": ["All"]}
        parameters = everything | {"MaxNumberOfMessages": count, "WaitTimeSeconds": wait} | parameters
        return self.receive_message(**parameters).get("Messages", [])

    def take(self, **parameters):
        """Waits for one message."""
        (message,) = self.receive(1, 20, **parameters)
        return message

    def delete(self, message):
        self.delete_message(ReceiptHandle=message["ReceiptHandle"])

    def hide(self, message, seconds):
        self.change_message_visibility(ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds)

    def drain(self, wait=1):
        """Receives and deletes messages until none comes for `wait` seconds."""
        messages = []
        while some := self.receive(wait=wait):
            entries = [{"Id": f"m{at}", "ReceiptHandle": item["ReceiptHandle"]} for at, item in enumerate(some)]
            assert not self.delete_message_batch(Entries=entries).get("Failed")
            messages += some
        return messages

    def attributes(self):
        return self.get_queue_attributes(AttributeNames=["All"])["Attributes"]

    def counts(self):
        """The visible, the hidden and the delayed messages."""
        attributes = self.attributes()
        return tuple(int(attributes[f"ApproximateNumberOfMessages{kind}"]) for kind in ("", "NotVisible", "Delayed"))

    def wait_counts(self, *counts):
        eventually(lambda: self.counts() == counts, 30)


def bodies(messages):
    return [message["Body"] for message in messages]


def receive_count(message):
    return int(message["Attributes"]["ApproximateReceiveCount"])
