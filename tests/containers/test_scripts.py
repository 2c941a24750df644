"""The health checks and set-up commands of compose files for Kafka."""

import json
import os
import subprocess

import pytest

CHECKS = [
    "nc -z localhost {port}",
    "nc -vz -w 2 localhost {port} || exit 1",
    "nc localhost {port} -z",
    "bash -c 'echo > /dev/tcp/localhost/{port}'",
    "kafka-topics --bootstrap-server localhost:{port} --list",
    "kafka-topics.sh --list --bootstrap-server=localhost:{port}",
    "/opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server localhost:{port} --describe",
    "/opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:{port} > /dev/null 2>&1",
    "/bin/kafka-cluster cluster-id --bootstrap-server localhost:{port}",
    "kafka-metadata-quorum --bootstrap-server localhost:{port} describe --status",
    "cub kafka-ready -b localhost:{port} 1 1",
]


def docker(*arguments):
    return subprocess.run(["docker", *arguments], capture_output=True, text=True)


@pytest.fixture(scope="module")
def shell(image):
    """Runs a command as `CMD-SHELL` does, in a container that was started without any setting."""
    name = docker("run", "--detach", image).stdout.strip()
    assert docker("exec", name, "ottla", "ready", "--wait", "60").returncode == 0
    yield lambda command: docker("exec", name, "/bin/sh", "-c", command)
    docker("stop", name)
    assert docker("wait", name).stdout == "0\n"


@pytest.mark.parametrize("check", CHECKS)
def test_a_health_check_passes_only_at_the_port_of_the_broker(shell, check):
    passed = shell(check.format(port=9092))
    assert passed.returncode == 0, passed.stderr
    assert shell(check.format(port=9099)).returncode != 0


def test_cub_counts_the_brokers(shell):
    assert "fewer than 2 brokers" in shell("cub kafka-ready -b localhost:9092 2 1").stderr


def test_topics_are_created_listed_and_deleted(shell):
    tool = "kafka-topics --bootstrap-server localhost:9092"
    create = f"{tool} --create --topic orders --partitions 3 --replication-factor 1 --config cleanup.policy=compact"
    assert [shell(command).returncode for command in (create, create, f"{create} --if-not-exists")] == [0, 1, 0]
    assert "compact" in shell(f"{tool} --describe --topic orders").stdout
    assert shell(f"{tool} --list --exclude-internal").stdout == "orders\n"
    assert "does not support --alter" in shell(f"{tool} --alter --topic orders").stderr
    assert shell(f"{tool} --delete --topic orders").returncode == 0
    assert shell(f"{tool} --list --exclude-internal").stdout == ""


def test_the_broker_has_the_arguments_of_the_production_image(shell):
    (production,) = json.loads(docker("inspect", os.environ["OTTLA_TEST_PRODUCTION_IMAGE"]).stdout)
    assert shell("cat /proc/1/cmdline").stdout.split("\0")[1:-1] == production["Config"]["Cmd"]


def test_the_production_image_has_no_shell():
    refused = docker("run", "--rm", "--entrypoint=/bin/sh", os.environ["OTTLA_TEST_PRODUCTION_IMAGE"])
    assert "no such file" in refused.stderr


def test_a_wrong_setting_ends_the_container_without_the_lines_of_a_start(image):
    failed = docker("run", "--rm", "--env=KAFKA_NUM_PARTITIONS=many", image)
    assert failed.returncode != 0 and "num.partitions" in failed.stderr and "started" not in failed.stdout
