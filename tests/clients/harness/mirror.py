"""Drives a mirror through the ClusterAdmin API, and compares its copy with the source."""

import random
import re
import urllib.request
from pathlib import Path

from . import batches, sasl
from .transactions import Client, code
from .waiting import eventually
from .wire import ERRORS, Wire, call_private, list_offset

CLUSTER_ADMIN = 10_005
NOT_CONTROLLER = 41
TIMEOUT = 60


class Refused(Exception):
    """The cluster has responded with an error."""

    def __init__(self, code, message):
        super().__init__(f"error {code}: {message}")
        self.code, self.message = code, message


def request(wire, body):
    answer = call_private(wire, CLUSTER_ADMIN, {"mirror": body})
    if "failed" in answer:
        raise Refused(**answer["failed"])
    return answer["mirror"]


def token(refusal):
    [found] = re.findall(r"--discard (\w+)", refusal)
    return found


def login_settings(profile):
    """The settings of a mirror for a `security.Profile`."""
    settings = {"security.protocol": profile.protocol}
    if profile.ca:
        settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": Path(profile.ca).read_text()}
    if profile.certificate:
        settings |= {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.key": Path(profile.key).read_text(),
            "ssl.keystore.certificate.chain": Path(profile.certificate).read_text(),
        }
    if profile.mechanism:
        login = sasl.jaas(profile.mechanism, username=profile.user, password=profile.password)
        settings |= {"sasl.mechanism": profile.mechanism, "sasl.jaas.config": login}
    return settings


def metrics_text(broker):
    with urllib.request.urlopen(f"{broker.http}/metrics", timeout=TIMEOUT) as response:
        return response.read().decode()


def metric(cluster, name):
    """The sum of a metric's series on all brokers, of which there must be one."""
    pages = "".join(map(metrics_text, cluster.brokers.values()))
    values = re.findall(rf"^{name}\b.* (\S+)$", pages, re.MULTILINE)
    assert values, name
    return sum(map(float, values))


def offset_range(cluster, topic, partition=0):
    """The log start offset and the high watermark."""
    with Client(cluster.bootstrap) as client:
        start = client.request(lambda: list_offset(client.leader(topic, partition), topic, -2, partition))
        assert code(start) == "NONE"
        return start["Offset"], client.end_offset(topic, partition)


def read_batches(cluster, topic, partition=0):
    """All batches from the log start offset, including markers and aborted ones."""
    (offset, end), found = offset_range(cluster, topic, partition), []
    with Client(cluster.bootstrap) as client:
        while offset < end and (more := batches.parse(client.fetch(topic, offset, partition)["Records"] or b"")):
            found += more
            offset = more[-1].last_offset + 1
    return found


def without_epochs(found):
    return [(batch.base_offset, batch.data[16:]) for batch in found]


class Mirror:
    """`target` and `source` are brokers or clusters. Topics are patterns, except in methods that take one topic."""

    def __init__(self, target, source, settings=None, name="old"):
        self.target, self.source, self.name = target, source, name
        self.settings = {"bootstrap.servers": source.bootstrap, **(settings or {})}

    def _request(self, body):
        def attempt():
            with Wire(random.choice(self.target.bootstrap.split(",")), timeout=TIMEOUT) as wire:
                try:
                    return request(wire, body)
                except Refused as refusal:
                    assert refusal.code not in (NOT_CONTROLLER, ERRORS["REQUEST_TIMED_OUT"]), refusal
                    raise

        return eventually(attempt, TIMEOUT)

    def alter(self, action, **fields):
        """Returns the matched `topics` and the `warnings`, or raises Refused."""
        return self._request({"alter": {"name": self.name, "action": {action: fields}}})["altered"]

    def create(self):
        self.alter("create", config={key: str(value) for key, value in self.settings.items()})
        return self

    def update(self, changes):
        self.alter("update", config={key: str(value) for key, value in (self.settings | changes).items()})
        self.settings |= changes

    def start(self, *topics, existing="keep"):
        self.alter("start", topics=topics or [".*"], existing=existing)
        return self

    def pause(self, *topics):
        self.alter("pause", topics=topics)

    def resume(self, *topics):
        self.alter("resume", topics=topics)

    def recover(self, *topics, truncate=False):
        self.alter("recover", topics=topics, truncate=truncate)

    def promote(self, *topics, quiet_period_ms=200, wait=True):
        matched = self.alter("promote", topics=topics, quiet_period_ms=quiet_period_ms)["topics"]
        for topic in matched if wait else ():
            self.wait_state(topic, "STOPPED")

    def stop(self, *topics):
        for topic in self.alter("stop", topics=topics)["topics"]:
            self.wait_state(topic, "STOPPED")

    def fail_over(self, *topics):
        body = {"name": self.name, "request": {"mode": "run", "intent": "failover", "topics": topics}}
        for topic in self._request({"hand_over": body})["handover"]["handover"]["topics"]:
            self.wait_state(topic, "STOPPED")

    def consent(self, action, **fields):
        """Repeats an action that must be refused, with the token of the refusal."""
        try:
            self.alter(action, **fields)
        except Refused as refusal:
            self._request({"alter": {"name": self.name, "action": {action: fields}, "consent": token(refusal.message)}})
        else:
            raise AssertionError(f"{action} has needed no consent")

    def describe(self):
        """Returns the serialized MirrorStatus."""
        return self._request({"describe": {"name": self.name}})["mirrors"][0]

    def partitions(self, topic):
        return {row["name"]: row["partitions"] for row in self.describe()["topics"]}[topic]

    def wait_for(self, topic, condition):
        """Waits until the status of every partition meets `condition`, and returns that of the first."""

        def check():
            status = self.describe()
            rows = [row for item in status["topics"] if item["name"] == topic for row in item["partitions"]]
            assert rows and all(map(condition, rows)), status
            return rows[0]

        return eventually(check, TIMEOUT, pause=0.1)

    def wait_state(self, topic, state):
        return self.wait_for(topic, lambda row: row["state"] == state)

    def wait_failure(self, topic, cause):
        failure = self.wait_state(topic, "FAILED")["failure"]
        assert failure["cause"] == cause, failure
        return failure

    def wait_copied(self, topic):
        """Waits until each partition ends where the source's does."""
        with Client(self.source.bootstrap) as client:
            self.wait_for(topic, lambda row: row["end_offset"] == client.end_offset(topic, row["partition"]))

    def assert_equal(self, topic):
        """Waits for the copy, whose batches must equal the source's in every byte but the leader epoch."""
        self.wait_copied(topic)
        for row in self.partitions(topic):
            copy, original = (read_batches(side, topic, row["partition"]) for side in (self.target, self.source))
            assert without_epochs(copy) == without_epochs(original), row
