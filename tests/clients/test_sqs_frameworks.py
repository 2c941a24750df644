"""Job frameworks and SDKs that are given only an endpoint, a region and an access key.

Each program in sqs/ sends the jobs in its arguments to the queue QUEUE, works on them until it is killed, and prints
`done JOB` or `failed JOB` for each attempt. The job `flaky` fails once, and `poison` always.
`tests/run sqs-frameworks` installs the libraries and runs this file.
"""

import contextlib
import itertools
import os
import re
import select
import signal
import socket
import socketserver
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import acls, brokers, sqs
from harness.cli import Shell
from harness.cluster import Cluster
from harness.sqs import Queue
from harness.waiting import eventually

pytestmark = [
    pytest.mark.long,
    pytest.mark.ottla_only("SQS"),
    pytest.mark.own_security("the SDKs sign their requests"),
    pytest.mark.timeout(900),
]

PROGRAMS = Path(__file__).parent / "sqs"
GUIDE = Path(__file__).parents[2] / "docs/develop/sqs-workers.md"
PATIENCE = 180
GOOD_JOBS = ["first", "Grüße, 世界 🦦", "<a b='c'>&amp; + %20</a>", "last"]
JOBS = ["flaky", "poison", *GOOD_JOBS]
ATTEMPTS = 3


class Program:
    """A process with its children. `lines` counts the lines that they have printed."""

    def __init__(self, command, folder, variables):
        self.output, self.errors = folder / "stdout", folder / "stderr"
        # The user's own profiles must not lead an SDK elsewhere.
        inherited = {key: value for key, value in os.environ.items() if not key.startswith("AWS_")}
        plain = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull, "NO_PROXY": "127.0.0.1"}
        environment = inherited | plain | {"LC_ALL": "C.UTF-8", "PYTHONUNBUFFERED": "1"} | variables
        with self.output.open("wb") as output, self.errors.open("wb") as errors:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": errors}
            self.process = subprocess.Popen(
                command, cwd=folder, env=environment, process_group=0, preexec_fn=brokers.die_with_parent, **streams
            )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        print(self.output.read_text(), self.errors.read_text())

    def lines(self, pattern=""):
        if self.process.poll() is not None:
            pytest.fail(f"the program ended with {self.process.returncode}")
        return Counter(line for line in self.output.read_text().splitlines() if re.match(pattern, line))

    def wait_for(self, lines):
        eventually(lambda: self.lines() >= Counter(lines), PATIENCE)


class User:
    """Alice, whose requests the broker accepts only with a valid signature."""

    def __init__(self, broker, folder):
        with broker.wire() as wire:
            kinds = (acls.TOPIC, acls.GROUP)
            acls.replace(wire, [acls.Acl(acls.ALL, kind, "*") for kind in kinds])
        printed = Shell(folder, broker.bootstrap)("ottla user access-key alice").decode()
        key = tuple(line.split("=", 1)[1] for line in printed.split())
        self.client, self.variables = sqs.client(broker.sqs, key), sqs.environment(broker.sqs, key)

    def find(self, name):
        return Queue(self.client, self.client.get_queue_url(QueueName=name)["QueueUrl"])


@pytest.fixture(scope="module")
def alice(tmp_path_factory):
    with acls.guard(sqs.with_listener()) as broker:
        yield User(broker, tmp_path_factory.mktemp("alice"))


@pytest.fixture
def start(alice, name, tmp_path):
    with contextlib.ExitStack() as stack:

        def start(*command, **variables):
            return stack.enter_context(Program(command, tmp_path, alice.variables | {"QUEUE": name} | variables))

        yield start


@pytest.fixture
def dead_letters(alice, name):
    """Creates the queue `name`, and returns its dead-letter queue."""
    dead = Queue.create(alice.client, f"{name}-dead")
    Queue.create(alice.client, name, RedrivePolicy=dead.policy(ATTEMPTS), VisibilityTimeout=10)
    return dead


@pytest.fixture
def finish(alice, name):
    """Waits until the queue is empty, and checks that each job ran as often as it should."""

    def finish(program, poisoned=ATTEMPTS):
        expected = Counter([f"done {job}" for job in ("flaky", *GOOD_JOBS)] + ["failed flaky"])
        expected += {"failed poison": poisoned}
        program.wait_for(expected)
        queue = alice.find(name)
        eventually(lambda: queue.counts() == (0, 0, 0), PATIENCE)
        assert program.lines("done |failed ") == expected

    return finish


def java(source):
    return "java", "-XX:TieredStopAtLevel=1", "-cp", f"{os.environ['OTTLA_TEST_SQS_LIBS']}/*", source


def build_go(source, folder):
    program = folder / "program"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program, source], cwd=PROGRAMS / "go", check=True)
    return program


def test_celery(start, finish):
    finish(start(sys.executable, PROGRAMS / "celery_app.py", *JOBS))


def test_dramatiq(alice, start, finish, name):
    finish(start(sys.executable, PROGRAMS / "dramatiq_app.py", *JOBS))
    assert len(alice.find(f"{name}_dlq").drain()) == 1
    assert alice.find(name).list_queue_tags()["Tags"] == {"team": "mail"}


def test_sqs_consumer(start, finish, dead_letters):
    finish(start("node", PROGRAMS / "node/consumer.cjs", *JOBS))
    assert dead_letters.take()["Body"] == "poison"


def test_watermill(start, finish, tmp_path):
    finish(start(build_go(".", tmp_path), "flaky", *GOOD_JOBS), poisoned=0)


@pytest.mark.parametrize("has_queue", [False, True], ids=["its own queue", "dead letters"])
def test_spring_cloud_aws(request, alice, start, finish, has_queue):
    dead_letters = request.getfixturevalue("dead_letters") if has_queue else None
    jobs = JOBS if has_queue else ["flaky", *GOOD_JOBS]
    endpoint = alice.variables["AWS_ENDPOINT_URL"]
    program = start(*java(PROGRAMS / "java/SpringWorker.java"), *jobs, SPRING_CLOUD_AWS_ENDPOINT=endpoint)
    finish(program, ATTEMPTS if has_queue else 0)
    if has_queue:
        assert dead_letters.take()["Body"] == '{"name":"poison"}'


def test_jms(start, finish, dead_letters):
    finish(start(*java(PROGRAMS / "java/JmsWorker.java"), *JOBS))
    dead = dead_letters.take()
    assert dead["Body"] == "poison"
    assert dead["MessageAttributes"]["length"] == {"DataType": "Number.int", "StringValue": "6"}


def test_the_java_sdk_accepts_all_digests(alice, start, name):
    assert start(*java(PROGRAMS / "java/Digests.java")).process.wait(PATIENCE) == 0
    alice.find(name).wait_counts(0, 0, 0)


def test_async_aws(start, finish, dead_letters):
    finish(start("php", PROGRAMS / "php/async_aws.php", *JOBS))
    assert dead_letters.take()["MessageAttributes"]["job"]["BinaryValue"] == b"\xffpoison"


def test_symfony_messenger(start, finish):
    finish(start("php", PROGRAMS / "php/messenger.php", *JOBS))


@pytest.mark.parametrize("language", ["python", "js", "java", "go"])
def test_the_workers_of_the_guide(alice, start, tmp_path, language):
    (code,) = re.findall(rf"^```{language}\n(.*?)^```$", GUIDE.read_text(), re.MULTILINE | re.DOTALL)
    source = tmp_path / {"python": "worker.py", "js": "worker.mjs", "java": "Worker.java", "go": "worker.go"}[language]
    source.write_text(code)
    match language:
        case "python":
            command = [sys.executable, source]
        case "js":
            (tmp_path / "node_modules").symlink_to(os.environ["NODE_PATH"])
            command = ["node", source]
        case "java":
            command = java(source)
        case "go":
            command = [build_go(source, tmp_path)]
    queue = Queue.create(alice.client, "emails", VisibilityTimeout=3600)
    queue.send_all(GOOD_JOBS)
    program = start(*command)
    program.wait_for(GOOD_JOBS)
    queue.wait_counts(0, 0, 0)
    assert program.lines("|".join(map(re.escape, GOOD_JOBS))) == Counter(GOOD_JOBS)


class Balancer(socketserver.ThreadingTCPServer):
    """Gives each connection to the next broker that accepts it."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, cluster):
        super().__init__(("127.0.0.1", 0), None)
        self.ports, self.turns = [broker.ports[2] for broker in cluster.brokers.values()], itertools.count()
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *details):
        self.shutdown()
        super().__exit__(*details)

    def finish_request(self, request, client_address):
        first = next(self.turns) % len(self.ports)
        for port in self.ports[first:] + self.ports[:first]:
            try:
                broker = socket.create_connection(("127.0.0.1", port))
            except OSError:
                continue
            with broker, contextlib.suppress(OSError):
                peers = {request: broker, broker: request}
                while data := (ready := select.select(list(peers), [], [])[0][0]).recv(65536):
                    peers[ready].sendall(data)
            return


def test_celery_works_through_a_rolling_restart(tmp_path, monkeypatch):
    """A stop may repeat a job whose lease or deletion is under way, but not one that has run for a second."""
    # The other steps collect this file without Celery.
    from celery import Celery

    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(3, make=sqs.with_listener, defaults={}))
        balancer = stack.enter_context(Balancer(cluster))
        for key, value in sqs.environment(balancer.url).items():
            monkeypatch.setenv(key, value)
        client = sqs.client(balancer.url, retries={"total_max_attempts": 5})
        queues = [Queue.create(client, name) for name in ("held", "quick")]
        queues[0].set_queue_attributes(Attributes={"VisibilityTimeout": "1800"})

        def worker(queue, concurrency):
            (tmp_path / queue).mkdir()
            variables = sqs.environment(balancer.url) | {"QUEUE": queue, "CONCURRENCY": str(concurrency)}
            command = [sys.executable, PROGRAMS / "celery_app.py"]
            return stack.enter_context(Program(command, tmp_path / queue, variables))

        # Spare processes keep this worker polling, so that it would receive a job whose lease was lost.
        held, quick = worker("held", 8), worker("quick", 2)
        app = stack.enter_context(Celery(broker="sqs://"))
        is_over = threading.Event()

        def send_steadily():
            for count in itertools.count():
                if is_over.wait(0.1):
                    return count
                app.send_task("work", [f"quick-{count}"], queue="quick")

        sender = stack.enter_context(ThreadPoolExecutor()).submit(send_steadily)
        stack.callback(is_over.set)
        held_jobs = []
        for number, broker in cluster.brokers.items():
            for job in (f"held-{number}-a", f"held-{number}-b"):
                app.send_task("work", [job], queue="held")
                held_jobs.append(job)
            held.wait_for(f"started {job}" for job in held_jobs)
            time.sleep(1)
            broker.stop()
            broker.restart()
            eventually(lambda: all(cluster.is_whole(queue.name) for queue in queues), PATIENCE)
            done = quick.lines("done ").total()
            eventually(lambda done=done: quick.lines("done ").total() > done + 10, PATIENCE)
        is_over.set()
        quick.wait_for(f"done quick-{index}" for index in range(sender.result()))

        (tmp_path / "held/release").touch()
        expected = [f"{event} {job}" for event in ("started", "done") for job in held_jobs]
        held.wait_for(expected)
        eventually(lambda: all(queue.counts() == (0, 0, 0) for queue in queues), PATIENCE)
        assert held.lines("started |done ") == Counter(expected)
