"""Runs `ottla recover`, and reads and writes the records that a recovery must keep."""

import json
import os
import shutil
import signal
import subprocess

from . import batches
from .brokers import Ottla, clean_environment
from .waiting import eventually
from .wire import Wire, fetch, produce

METADATA = "__cluster_metadata-0"


def ottla(*arguments, status=0, stream=None):
    command = [Ottla.binary(), *map(str, arguments)]
    login = {key: value for key, value in os.environ.items() if key == "OTTLA_COMMAND_CONFIG"}
    environment = clean_environment() | login
    done = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=60, check=False)
    assert done.returncode == status, done
    return getattr(done, stream or ("stderr" if status else "stdout"))


def recover(broker, *arguments):
    return json.loads(ottla("recover", "--config", broker.config_path, "-o", "json", *arguments))


def refusal(broker, *arguments):
    return ottla("recover", "--config", broker.config_path, "--execute", *arguments, status=1)


def notices(broker):
    """The summaries of what `ottla cluster health` notes once the cluster is healthy, apart from its tolerance."""
    report = eventually(lambda: json.loads(ottla("cluster", "health", "-b", broker.bootstrap, "-o", "json")), 40)
    return [notice["summary"] for notice in report["notices"] if "would not survive" not in notice["summary"]]


def files(broker):
    return {path: path.read_bytes() for path in broker.data_dirs[0].rglob("*") if path.is_file()}


def snapshot(broker, to):
    """Copies the volume of a running broker at one instant."""
    broker.signal(signal.SIGSTOP)
    subprocess.run(["cp", "-a", broker.data_dirs[0], to], check=True)
    broker.signal(signal.SIGCONT)


def restore(broker, source):
    shutil.rmtree(broker.data_dirs[0], ignore_errors=True)
    shutil.copytree(source, broker.data_dirs[0])


def _on_leader(broker, topic, partition, call):
    def attempt():
        with broker.wire() as wire:
            metadata = wire.call("Metadata", Topics=[{"Name": topic}], AllowAutoTopicCreation=False)
        leaders = {row["PartitionIndex"]: row["LeaderId"] for row in metadata["Topics"][0]["Partitions"]}
        addresses = {row["NodeId"]: f"{row['Host']}:{row['Port']}" for row in metadata["Brokers"]}
        with Wire(addresses[leaders[partition]]) as wire:
            answer = call(wire)
        assert answer["ErrorCode"] == 0, answer
        return answer

    return eventually(attempt, 40)


def write(broker, topic, value, partition=0, **options):
    """Writes one record to the leader that `broker` names."""
    batch = batches.batch([value.encode()], **options)
    _on_leader(broker, topic, partition, lambda wire: produce(wire, topic, batch, partition))


def values(data):
    return [record[3].decode() for batch in batches.parse(data) for record in batch.records()]


def expect(broker, topic, wanted, partition=0):
    """Waits until consumers receive exactly the `wanted` values."""

    def is_served():
        found = []
        while records := _on_leader(
            broker, topic, partition, lambda wire: fetch(wire, topic, len(found), partition, max_wait_ms=0)
        )["Records"]:
            found.extend(values(records))
        assert found == wanted
        return True

    eventually(is_served, 40)


def stored(folder):
    """The values in the segments of a partition directory."""
    return [value for path in sorted(folder.glob("*.log")) for value in values(path.read_bytes())]


def new_producer(broker):
    """The id, epoch and first sequence number of a new idempotent producer."""

    def attempt():
        with broker.wire() as wire:
            answer = wire.call("InitProducerId", {"TransactionalId": None, "TransactionTimeoutMs": 1000}, 0)
        return answer["ErrorCode"] == 0 and (answer["ProducerId"], answer["ProducerEpoch"], 0)

    return eventually(attempt)
