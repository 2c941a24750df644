"""A Group resource manages the settings of a group, and can declare it as a job queue."""

import json
import time

import pytest

from harness.cluster import Topic
from harness.kubectl import Refused, condition
from harness.waiting import eventually

pytestmark = pytest.mark.operator

KIND = "groups.ottla.dev"
LIMIT = "share.delivery.count.limit"


def test_settings_follow_the_resource_and_the_group_outlives_it(other_cluster, name):
    cluster = other_cluster.create(**other_cluster.spec, replicas=1)
    cluster.wait_settled(1)
    namespace, topic = cluster.namespace, Topic(cluster, name)

    def settings():
        entries = json.loads(cluster.ottla("config", "get", f"group/{name}", "-o", "json"))
        return {entry["key"]: entry["value"] for entry in entries if entry["source"] == "DYNAMIC_GROUP_CONFIG"}

    def expect(reason, group=name):
        eventually(lambda: condition(namespace.get(KIND, group), "Ready")[1] == reason, what=f"{group} is {reason}")

    def work(job):
        cluster.ottla("produce", topic.name, job)
        return cluster.ottla("consume", topic.name, "--queue", name, "--count", "1").strip()

    # This Group is in the values of the release.
    expect("Ready", "workers")
    topic.create(config={"ottla.delivery.max.delay.ms": "60000"}).wait_ready()
    topic.delete()  # Only the resource is deleted.
    config, by_hand = {"share.auto.offset.reset": "earliest", LIMIT: "3"}, {"ottla.share.retry.backoff.ms": "5"}
    cluster.ottla("config", "set", f"group/{name}", f"{LIMIT}=9", "ottla.share.retry.backoff.ms=5")
    spec = {"clusterRef": {"name": cluster.name}, "config": config}
    with namespace.having({"apiVersion": "ottla.dev/v1", "kind": "Group", "metadata": {"name": name}, "spec": spec}):
        expect("Ready")
        eventually(lambda: settings() == config | by_hand)
        assert work("first") == "first"
        for value, reason in (("many", "InvalidConfig"), ("1000", "Refused")):
            namespace.patch(KIND, name, {"spec": {"config": {"share.record.lock.duration.ms": value}}})
            expect(reason)
        eventually(lambda: {"ConfigChanged", "Refused"} <= dict(namespace.events("Group", name)).keys())
        with pytest.raises(Refused, match="groupId cannot be changed"):
            namespace.patch(KIND, name, {"spec": {"groupId": "other"}})
    eventually(lambda: settings() == by_hand)
    # A group that had lost its offsets would start after this record.
    assert work("second") == "second"


@pytest.mark.long
def test_a_declared_queue_has_dead_letters_and_redrives_them_only_to_itself(other_cluster, name):
    cluster = other_cluster.create(**other_cluster.spec, replicas=1)
    cluster.wait_settled(1)
    namespace = cluster.namespace
    letters = f"dlq.{name}"

    def expect(reason):
        def status():
            group = namespace.get(KIND, name)
            is_current = group["status"]["observedGeneration"] == group["metadata"]["generation"]
            return is_current and condition(group, "Ready")[1] == reason and group["status"]
        return eventually(status, what=f"the Group is {reason}")

    def change(**spec):
        namespace.patch(KIND, name, {"spec": spec})

    def redrive(token):
        def result():
            progress = expect("Ready")["redrive"]
            return progress["phase"] in ("Completed", "Failed") and progress
        change(queue={"redrive": token})
        return eventually(result, what=f"the end of redrive {token}")

    def take(group, count):
        return cluster.ottla("consume", name, "--queue", group, "--count", str(count)).split()

    def records(topic):
        return cluster.ottla("consume", topic, "--from", "earliest", "--until-end").split()

    def write_letters(source, values):
        headers = {"group": name, "topic": source, "partition": 0, "offset": 0}
        options = [f"--header=__dlq.errors.{key}={value}" for key, value in headers.items()]
        cluster.ottla("produce", letters, *values, *options)

    expiry = {"ottla.share.record.ttl.ms": "3600000"}
    topic = Topic(cluster, name).manifest()
    spec = {"clusterRef": {"name": cluster.name}, "queue": {"topics": [name]}, "config": expiry}
    with namespace.having({"apiVersion": "ottla.dev/v1", "kind": "Group", "metadata": {"name": name}, "spec": spec}):
        assert expect("NoSuchTopic")["missingTopics"] == [name]
        with namespace.having(topic):
            expect("Ready")
        two_hours_ago_ms = int(time.time() - 7200) * 1000
        cluster.ottla("produce", name, "expired", "--timestamp", str(two_hours_ago_ms))
        eventually(lambda: records(letters) == ["expired"])
        assert redrive("first").items() >= {"phase": "Completed", "redriven": 1}.items()
        assert take(name, 1) == ["expired"]
        cluster.ottla("produce", name, "next")
        cluster.ottla("config", "set", "group/audit", "share.auto.offset.reset=earliest")
        assert take("audit", 2) == ["expired", "next"]

        # Whoever writes a letter chooses its headers.
        cluster.ottla("topic", "create", "other")
        write_letters("other", ["stray"])
        assert redrive("second").items() >= {"phase": "Completed", "redriven": 0, "skipped": 1}.items()
        assert (records(name), records("other")) == (["expired", "next"], [])

        change(config={"ottla.share.paused": "true"})
        expect("InvalidConfig")
        change(queue=None, config={"ottla.share.paused": None, "errors.deadletterqueue.topic.name": "dlq.typo"})
        status = expect("DeadLetterTopicUnusable")
        assert "dlq.typo" in status["deadLetterProblem"] and len(status["configKeys"]) == 2
    eventually(lambda: "DYNAMIC_GROUP_CONFIG" not in cluster.ottla("config", "get", f"group/{name}", "-o", "json"))
    assert len(records(letters)) == 2
