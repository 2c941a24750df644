"""The Secret of a User is all that an SDK needs for the SQS API."""

import os
import socket

import boto3
import pytest
from botocore.exceptions import ClientError

from harness.cluster import Topic
from harness.kubectl import is_ready
from harness.security import SCRAM, secret
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.timeout(600)]

SPEC = {"replicas": 1, "listeners": [{"name": "tls", "port": 9093, "authentication": SCRAM}], "authorization": {}}
ACLS = [
    {"resource": "Topic", "name": "sqs-jobs", "operations": ["Read", "Write"]},
    {"resource": "Group", "name": "sqs-workers", "operations": ["Read"]},
]
# Nothing but the Secret may configure the SDK.
ISOLATION = {
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "AWS_EC2_METADATA_DISABLED": "true",
    "no_proxy": "*",
}


@pytest.fixture
def client_of(other_cluster, monkeypatch, tmp_path):
    """Makes the client of a pod that has a User's Secret in `envFrom`, and mounts its CA."""
    namespace, service, resolve = other_cluster.namespace, f"{other_cluster.name}-sqs", socket.getaddrinfo

    def make(user):
        values = secret(namespace, user)
        assert values["AWS_ENDPOINT_URL_SQS"] == f"https://{service}.{namespace.name}.svc:9324"
        addresses = {f"{service}.{namespace.name}.svc": namespace.get("service", service)["spec"]["clusterIP"]}
        monkeypatch.setattr(socket, "getaddrinfo", lambda host, *rest: resolve(addresses[host], *rest))
        (tmp_path / "ca").write_text(values["sqs.ca.crt"])
        monkeypatch.setattr(os, "environ", {**values, **ISOLATION, "AWS_CA_BUNDLE": str(tmp_path / "ca")})
        try:
            return boto3.Session().client("sqs")
        finally:
            monkeypatch.setattr(os, "environ", environment)

    environment = os.environ
    return make


def is_accepted(client):
    try:
        return bool(client.get_queue_url(QueueName="sqs-workers"))
    except ClientError as error:
        assert error.response["Error"]["Code"] in ("InvalidClientTokenId", "SignatureDoesNotMatch"), error
        return False


def test_a_user_sends_and_receives_with_its_secret_until_it_is_deleted(other_cluster, client_of):
    cluster = other_cluster.create(**other_cluster.spec, **SPEC, sqs={})
    namespace = cluster.namespace

    def resource(kind, name, **spec):
        spec["clusterRef"] = {"name": cluster.name}
        return {"apiVersion": "ottla.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}

    methods = {"sqs-sender": "scram-sha-512", "sqs-worker": "tls"}
    users = [resource("User", name, authentication={"type": method}, acls=ACLS) for name, method in methods.items()]
    queue = resource("Group", "sqs-workers", queue={"topics": ["sqs-jobs"]})
    with namespace.having([*users, queue, Topic(cluster, "sqs-jobs").manifest()]):
        cluster.wait_settled(1)
        eventually(lambda: all(is_ready(namespace.get("ottlauser", name)) for name in methods), 240)
        eventually(lambda: is_ready(namespace.get("groups.ottla.dev", "sqs-workers")), 120)
        sender, worker = map(client_of, methods)
        url = sender.get_queue_url(QueueName="sqs-workers")["QueueUrl"]
        sender.send_message(QueueUrl=url, MessageBody="job")
        [message] = eventually(lambda: worker.receive_message(QueueUrl=url, WaitTimeSeconds=5).get("Messages"))
        assert message["Body"] == "job"
        worker.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        attributes = worker.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
        assert "ApproximateNumberOfMessages" in attributes

        namespace.delete("secret", "sqs-sender")
        eventually(lambda: not is_accepted(sender), what="the previous key is refused")
        sender = client_of("sqs-sender")
        assert is_accepted(sender)

        namespace.delete("ottlauser", *methods)
        eventually(lambda: not is_accepted(sender) and not is_accepted(worker), what="the keys end with their Users")
