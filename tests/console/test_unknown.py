"""While the registry, a mirror's source or a broker fails, no page and no command claims what it cannot know.

Every page of the router is visited, and every command of the help that only reads is run. Each must answer, and may
not report 0 for the things that the fault hides, nor that something is absent which it showed before.
"""

import contextlib
import re
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest

from harness import queues
from harness.brokers import clean_environment
from harness.waiting import eventually
from support import commands
from support.changes import routes
from support.data import Data
from support.nodes import PATIENCE, Node, SecuredCluster
from support.registries import Scripted
from support.screens import SCREENS
from support.shop import Shop
from support.visitor import Visitor, text_of

pytestmark = [pytest.mark.xdist_group("faults"), pytest.mark.timeout(900)]

GROUP, QUEUE = "/groups/show?id=lonely-readers", "/groups/show?id=lonely-workers"
MIRROR, RECORD = "/mirrors/show?id=old-datacenter", "/topics/typed/record?partition=0&offset=0"
PATHS = {
    *routes(),
    *(screen.path for screen in SCREENS.values()),
    *(path.replace("/orders", f"/{topic}") for path in routes() for topic in ("lonely", "typed")),
    *(GROUP, QUEUE, MIRROR, RECORD, "/groups/jobs?id=lonely-workers", "/topics/typed/search"),
    *(f"/topics/{topic}/download?partition=0&offset=0&part=value" for topic in ("lonely", "typed")),
}
ABSENCE = re.compile(r"\b[Nn]o (?:open )?(?:groups|queues|topics|mirrors|transactions|offsets|\w+ jobs|users|ACLs)\b")
MEASURES = {"lag", "on disk", "in", "out", "offsets", "due", "in flight", "delayed", "end", "end offset"}


class Answer(NamedTuple):
    status: int
    text: str
    # Each row of its tables, by the headings in lower case.
    rows: list[dict[str, str]]
    markup: str = ""


def visit(visitor, path):
    reply, rows = visitor.get(path), []
    for table in re.findall("<table.*?</table>", reply.body):
        lines = [list(map(text_of, re.findall("<t[hd][ >].*?</t[hd]>", line))) for line in table.split("</tr>")]
        rows += [dict(zip(map(str.lower, lines[0]), cells, strict=False)) for cells in lines[1:]]
    return Answer(reply.status, reply.text, rows, reply.body)


def run(node, folder, command, registry):
    words = [*command.split(), *commands.READS[command].split(), "-b", node.bootstrap, "--request-timeout", "5"]
    words += ["--schema-registry", registry.url] if command == "consume" else []
    options = {"cwd": folder, "env": clean_environment(), "capture_output": True, "timeout": 3 * PATIENCE}
    done = subprocess.run([node.binary(), *words], input="", text=True, errors="replace", check=False, **options)
    headings, rows = [], []
    for line in done.stdout.splitlines():
        cells = re.split(" {2,}", line.strip())
        if line.isupper():
            headings = [cell.lower() for cell in cells]
        elif len(cells) == len(headings):
            rows.append(dict(zip(headings, cells, strict=True)))
    return Answer(done.returncode, done.stdout + done.stderr, rows)


class World:
    """The shop, and things that depend on one part: `typed` on the registry, and `lonely` on the broker `victim`."""

    def __init__(self, cluster, source, registry, data, folder):
        self.cluster, self.source, self.registry, self.data, self.folder = cluster, source, registry, data, folder
        self.node = cluster.nodes[0]
        self.victim = next(node for node in cluster.nodes[1:] if node.node_id != cluster.controller())
        Shop(cluster, source, data, 0)
        data.create("typed", on=1)
        self.add_record_with_new_schema()
        data.create("lonely", on=self.victim.node_id)
        data.commit("lonely-readers", "lonely", [data.write("lonely", [b"read"] * 5)])
        queues.configure(data.wire, "lonely-workers", {"ottla.share.topics": "lonely"})
        self.visitor = Visitor(self.node).log_in()
        eventually(lambda: "from=offset" in self.visitor.get(QUEUE).body, PATIENCE, 0.5)
        self.wait_for_mirror("caught up")
        self.before = self.ask_all()

    def add_record_with_new_schema(self):
        """Returns its page. No cache can have its schema."""
        end = self.data.write("typed", [self.registry.add({"type": "string"}) + b"\x08Oslo"])
        return f"/topics/typed/record?partition=0&offset={end - 1}"

    def wait_for_mirror(self, text):
        eventually(lambda: text in self.visitor.get(MIRROR).text, 2 * PATIENCE, 0.5)

    def ask_all(self):
        (self.folder / "metadata.bak").unlink(missing_ok=True)
        # The console serves four requests of a user at a time.
        with ThreadPoolExecutor(4) as pages, ThreadPoolExecutor(6) as runs:
            asked = {path: pages.submit(visit, self.visitor, path) for path in sorted(PATHS)}
            asked |= {name: runs.submit(run, self.node, self.folder, name, self.registry) for name in commands.READS}
        return {name: answer.result() for name, answer in asked.items()}

    def check_all(self, hidden=None, untrue=None):
        """Returns all answers. The fault hides the things whose name matches `hidden`, and makes `untrue` so."""
        answers, flaws = self.ask_all(), []
        for name, answer in answers.items():
            before = self.before[name]
            allowed = (200, 503, before.status) if name.startswith("/") else (0, 1, 3)
            if answer.status not in allowed or "panicked" in answer.text:
                flaws.append(f"{name} ends with {answer.status}: {answer.text}")
            claims = set(ABSENCE.findall(answer.text)) - set(ABSENCE.findall(before.text))
            claims |= set(re.findall(untrue, answer.text) if untrue else [])
            flaws += [f"{name} says {claim!r}" for claim in claims]
            for row in answer.rows:
                is_hidden = hidden and re.search(hidden, f"{name} {' '.join(row.values())}")
                zeros = [title for title in MEASURES if re.fullmatch("0( B(/s)?)?", row.get(title, ""))]
                flaws += [f"{name} has 0 as {zeros} in {row}"] if is_hidden and zeros else []
        assert not flaws, "\n".join(flaws)
        assert self.node.is_running
        return answers


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with Scripted() as registry, Node() as source:
        # A broker that hangs stays unfenced.
        settings = {"ottla.schema.registry.url": registry.url, "broker.session.timeout.ms": 900_000}
        with SecuredCluster(settings) as cluster, Data(cluster.bootstrap) as data:
            yield World(cluster, source, registry, data, tmp_path_factory.mktemp("commands"))


@contextlib.contextmanager
def hanging(node):
    node.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.signal(signal.SIGCONT)


@contextlib.contextmanager
def stopped(node):
    node.stop()
    try:
        yield
    finally:
        node.restart()


@contextlib.contextmanager
def refusing_all(registry):
    registry.authorization = "another login"
    try:
        yield
    finally:
        registry.authorization = None


@contextlib.contextmanager
def accepting_nothing(registry):
    registry.shutdown()
    try:
        yield
    finally:
        threading.Thread(target=registry.serve_forever, daemon=True).start()


def test_each_command_that_connects_is_known_to_read_or_to_change():
    assert commands.with_bootstrap() - commands.changes() == set(commands.READS)


def test_without_a_fault_the_hidden_values_are_shown(world):
    before = world.before
    assert "Caught up" in before[GROUP].text and "Oslo" in before[RECORD].text and "Oslo" in before["consume"].text
    for name in ("/mirrors/show?id=old-datacenter", "mirror list", "mirror describe", "group describe", GROUP):
        assert "0" in [row.get("lag") for row in before[name].rows], name
    assert [name for name in commands.READS if before[name].status not in (0, 1)] == []


@pytest.mark.parametrize("fault", [refusing_all, accepting_nothing])
def test_a_failing_registry(world, fault):
    with fault(world.registry):
        record = world.add_record_with_new_schema()
        answers = world.check_all()
        assert "registry" in world.visitor.get(record).text
    assert answers["consume"].status == 1 and "registry" in answers["consume"].text


@pytest.mark.parametrize("fault", [hanging, stopped])
def test_a_failing_source(world, fault):
    with fault(world.source):
        world.wait_for_mirror("Unreachable")
        answers = world.check_all(hidden="^/?mirror", untrue=r"lag 0|offsets, caught up|is healthy|^healthy")
    for name in ("/mirrors", MIRROR, "mirror list", "mirror describe"):
        assert "is unknown, because the source has not reported its end" in answers[name].text, name
        assert "<progress" not in answers[name].markup and "badge good" not in answers[name].markup, name
    assert [answers[name].status for name in ("status", "mirror check", "mirror verify")].count(0) == 0
    world.wait_for_mirror("caught up")


@pytest.mark.parametrize("fault", [hanging, stopped])
def test_a_failing_broker(world, fault):
    with fault(world.victim):
        answers = world.check_all(hidden="lonely", untrue=r"is healthy|^healthy")
    assert not re.search("Caught up|Lag Records 0", answers[GROUP].text + answers[QUEUE].text)
    partial = ["status", "group describe", "queue describe", "queue list", "queue jobs", "cluster dirs"]
    partial += ["topic describe", "group reset-offsets", "transaction describe-producers"]
    assert [name for name in partial if answers[name].status == 0] == []
    eventually(lambda: world.cluster.is_whole("lonely") and world.cluster.is_whole("orders"), PATIENCE)
