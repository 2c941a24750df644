"""The image with Docker and Compose."""

import contextlib
import os
import platform
import shutil

import pytest

from harness import ROOT, artifact, assert_record, commit_of, run, write_record

NAME = f"ottla-release-test-{os.getpid()}"


@pytest.fixture
def volume():
    yield run("docker", "volume", "create", NAME)
    run("docker", "volume", "rm", NAME)


@contextlib.contextmanager
def container(image, *flags):
    """Yields the command that runs `ottla` beside a ready broker."""
    name = run("docker", "run", "--detach", "--network=none", "--hostname=localhost", *flags, image)
    try:
        run("docker", "exec", name, "ottla", "ready", "--wait", 60)
        yield "docker", "exec", name, "ottla"
    finally:
        run("docker", "stop", name)
        run("docker", "logs", name)
        run("docker", "rm", name)


def test_the_label_names_the_commit(image, ottla):
    label = '{{index .Config.Labels "org.opencontainers.image.revision"}}'
    assert run("docker", "image", "inspect", "--format", label, image) == commit_of(ottla)


@pytest.mark.skipif(platform.machine() != "x86_64", reason="the limit is set for x86-64")
def test_the_unpacked_image_has_at_most_80_mb(image):
    layers = run("docker", "history", "--human=false", "--format", "{{.Size}}", image).split()
    assert 10e6 < sum(map(int, layers)) <= 80e6


@pytest.mark.parametrize(
    "path", ["/var/lib/ottla", "/var/lib/kafka/data", "/tmp/kraft-combined-logs", "/bitnami/kafka", "/bitnami"]
)
def test_a_volume_at_a_usual_path_keeps_the_records_without_any_setting(image, volume, path):
    for step in (write_record, assert_record):
        with container(image, f"--volume={volume}:{path}") as ottla:
            step(*ottla)


@pytest.mark.parametrize("flags", [[], ["--env=KAFKA_LOG_DIRS=/tmp/any-logs"]])
def test_a_container_serves_without_a_volume(image, flags):
    with container(image, *flags) as ottla:
        write_record(*ottla)
        assert_record(*ottla)


def test_the_banner_says_how_to_reach_the_console(image):
    with container(image, "--name", NAME):
        assert "OTTLA_CONSOLE_LISTENER=:9480" in run("docker", "logs", NAME)


def test_the_image_for_tests_serves_a_record():
    loaded = run("docker", "load", "--quiet", "--input", artifact("*.test-image.tar.gz"))
    with container(loaded.split()[-1]) as ottla:
        write_record(*ottla)
        assert_record(*ottla)


def rendered(url):
    """The page in Chromium, once its scripts have loaded the records."""
    chromium = shutil.which("chromium-headless-shell") or "chromium"
    options = ["--headless", "--no-sandbox", "--no-proxy-server", "--virtual-time-budget=3000"]
    return run(chromium, *options, "--dump-dom", url)


def test_the_compose_example_stops_without_waiting_and_keeps_a_record(image, ottla, monkeypatch):
    monkeypatch.setenv("IMAGE", image)
    compose = [*os.environ["OTTLA_TEST_COMPOSE"].split(), "--file", ROOT / "examples/compose.yml", "-p", NAME]
    try:
        run(*compose, "up", "--wait", "--wait-timeout", 60)
        write_record(ottla, env={"OTTLA_BOOTSTRAP": "localhost:29092"})
        assert "good morning" in rendered("http://localhost:9480/topics/greetings")
        # A broker that waits for a permit is killed after Docker's default of ten seconds.
        run(*compose, "stop", "--timeout", 10)
        assert run(*compose, "ps", "--all", "--format", "{{.ExitCode}}").split() == ["0"] * 3
        run(*compose, "down")
        run(*compose, "up", "--wait", "--wait-timeout", 60)
        assert_record(*compose, "exec", "-T", "kafka-2", "ottla")
    finally:
        print(run(*compose, "logs"))
        run(*compose, "down", "--volumes", "--timeout", 0)
