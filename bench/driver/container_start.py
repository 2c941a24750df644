"""The time from the start of the image for tests to its first acknowledged record, beside an empty container."""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import KafkaError, Producer

from .traffic import Numbers, prefixed

WITH_DOCKER = Path(__file__).resolve().parents[2] / "tests/containers/with-docker"
PAIRS = 7
PORT = 9092
READY = "Transitioning from RECOVERY to RUNNING"


def _produce() -> None:
    """The topic does not exist yet."""
    errors: list[KafkaError | None] = []
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{PORT}"})
    producer.produce("first", b"record", on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    if errors != [None]:
        raise RuntimeError(f"the record was not acknowledged: {errors}")


def _seconds(command: list[str], use: Callable[[], None]) -> float:
    """Starts a container, waits for the line in its log as Testcontainers does, and uses it."""
    run = ["docker", "run", "--name=timed", f"--publish=127.0.0.1:{PORT}:{PORT}"]
    run += [f"--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:{PORT}", os.environ["OTTLA_TEST_IMAGE"]]
    begin = time.monotonic()
    with subprocess.Popen([*run, *command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as container:
        try:
            if not any(READY in line for line in container.stdout or []):
                raise RuntimeError("the container ended before it was ready")
            use()
            return time.monotonic() - begin
        finally:
            subprocess.run(["docker", "rm", "--force", "timed"], stdout=subprocess.DEVNULL, check=True)


def _measure() -> Numbers:
    empty_command = ["sh", "-c", f"echo {READY}; sleep 60"]
    pairs = [(_seconds(empty_command, lambda: None), _seconds([], _produce)) for _ in range(PAIRS)]
    return {
        "empty_s": statistics.median(empty for empty, _ in pairs),
        "extra_s": statistics.median(broker - empty for empty, broker in pairs),
    }


def run(_system: str, _options: argparse.Namespace) -> Numbers:
    """The measurement runs in the network namespace of its Docker daemon."""
    printed = subprocess.check_output([WITH_DOCKER, sys.executable, "-m", __name__])
    return prefixed("container-start", json.loads(printed))


if __name__ == "__main__":
    print(json.dumps(_measure()))
