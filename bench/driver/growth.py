"""The CPU time of each feature through each interface, at a usual size and at ten times that.

A subject fills a fresh broker and times its operations. Add a feature as a further operation or subject.
"""

import argparse
import json
import random
import resource
import subprocess
import sys
import urllib.request
from collections.abc import Callable
from pathlib import Path

from harness.wire import Wire

from . import console_broker, console_schemas, group_scenarios, proc, systems
from .console_broker import Console
from .scenarios import make_topic
from .traffic import Numbers, prefixed

WORDS = ("blue", "cable", "cotton", "door", "gift", "invoice", "lamp", "parcel", "please", "steel", "Zürich")


def _children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Bench:
    """Times operations on one broker. Each figure is the CPU time of the broker and of the commands together."""

    def __init__(self, console: Console, size: int, rng: random.Random) -> None:
        self.console, self.broker, self.size, self.rng = console, console.broker, size, rng
        self.seconds: Numbers = {}

    def time(self, name: str, operation: Callable[[], object]) -> None:
        before = _children_cpu()
        with proc.Cost(self.broker.pid) as cost:
            operation()
        self.seconds[name] = cost.cpu + _children_cpu() - before

    def command(self, name: str, words: list[str], source: str | None = None) -> None:
        """The output goes to the file `name`, and the input comes from the file `source`."""
        folder = self.broker.folder
        with (folder / source if source else Path("/dev/null")).open("rb") as read, (folder / name).open("wb") as out:
            self.time(name, lambda: subprocess.run(words, stdin=read, stdout=out, check=True, timeout=600))

    def ottla(self, name: str, *words: str, source: str | None = None) -> None:
        self.command(name, [self.broker.binary(), *words, "-b", self.broker.bootstrap], source)

    def kcat(self, name: str, *words: str, source: str | None = None) -> None:
        self.command(f"{name}_kcat", ["kcat", "-b", self.broker.bootstrap, *words], source)

    def page(self, name: str, path: str) -> None:
        self.time(name, lambda: self.console.read(path))

    def expect_lines(self, *names: str) -> None:
        for name in names:
            lines = (self.broker.folder / name).read_bytes().count(b"\n")
            assert lines == self.size, f"{name} has printed {lines} of {self.size} lines"

    def names(self, kind: str) -> list[str]:
        return sorted(f"{kind}-{self.rng.getrandbits(48):012x}" for _ in range(self.size))


def _records(bench: Bench) -> None:
    folder, rng = bench.broker.folder, bench.rng
    with (folder / "lines").open("w") as lines:
        for _ in range(bench.size):
            note = " ".join(rng.choices(WORDS, k=rng.randint(8, 24)))
            order = {"id": rng.getrandbits(40), "user": f"u-{rng.getrandbits(20)}", "paid": rng.random() < 0.9}
            print(json.dumps(order | {"note": note}, ensure_ascii=False), file=lines)
    (folder / "order.avsc").write_text(
        json.dumps(console_schemas.avro_record("Order", id="long", user="string", paid="boolean", note="string"))
    )
    (folder / "order.proto").write_text(
        'syntax = "proto3"; message Order { int64 id = 1; string user = 2; bool paid = 3; string note = 4; }'
    )
    for topic in ("text", "peer", "copy", "avro", "protobuf"):
        make_topic(bench.broker, topic, 6)
    whole = ("--from-beginning", "--until-end", "--quiet")
    bench.ottla("produce", "produce", "text", "--quiet", source="lines")
    bench.kcat("produce", "-P", "-t", "peer", "-X", "enable.idempotence=true", source="lines")
    bench.ottla("consume", "consume", "text", *whole)
    bench.kcat("consume", "-C", "-t", "text", "-e", "-q")
    bench.ottla("consume_decoded", "consume", "text", *whole, "--decode")
    bench.ottla("consume_json", "consume", "text", *whole, "-f", "json")
    bench.kcat("consume_json", "-C", "-t", "text", "-e", "-q", "-J")
    bench.ottla("produce_json", "produce", "copy", "--quiet", "-f", "json", source="consume_json")
    for topic, schema in (("avro", "order.avsc"), ("protobuf", "order.proto")):
        with_schema = (topic, "--schema-file", str(folder / schema))
        bench.ottla(f"produce_{topic}", "produce", *with_schema, "--quiet", source="lines")
        bench.ottla(f"consume_{topic}", "consume", *with_schema, *whole)
    bench.expect_lines("consume", "consume_kcat", "consume_decoded", "consume_json", "consume_avro", "consume_protobuf")
    bench.page("search", f"/topics/text/search?q=absent{rng.getrandbits(20)}")
    bench.seconds["search_per_gb"] = bench.seconds["search"] * 1e9 / (folder / "lines").stat().st_size


def _topics(bench: Bench) -> None:
    topics, groups = bench.names("events"), bench.names("service")[: bench.size // console_broker.TOPICS_PER_GROUP]
    console_broker.populate(bench.broker, topics, groups)
    bench.ottla("topic_list", "topic", "list")
    bench.kcat("topic_list", "-L")
    bench.ottla("topic_describe", "topic", "describe")
    bench.ottla("group_list", "group", "list")
    bench.ottla("health", "cluster", "health")
    bench.time("metrics", lambda: urllib.request.urlopen(f"{bench.broker.http}/metrics", timeout=60).read())
    for name, path in (("overview", "/"), ("topics", "/topics"), ("groups", "/groups")):
        bench.page(f"page_{name}", path)
    further = bench.names("further")
    bench.ottla("topic_create", "topic", "create", *further, "--partitions", "1")
    bench.ottla("topic_delete", "topic", "delete", *further, "--yes")


def _heartbeat(wire: Wire, member: str, epoch: int, topics: list[str]) -> None:
    joining = {"RebalanceTimeoutMs": 60_000, "SubscribedTopicNames": topics, "TopicPartitions": []}
    request = {"GroupId": "large", "MemberId": member, "MemberEpoch": epoch} | (joining if epoch == 0 else {})
    answer = wire.call("ConsumerGroupHeartbeat", request, 1)
    assert answer["ErrorCode"] == 0, answer


def _members(bench: Bench) -> None:
    make_topic(bench.broker, "t", 5 * bench.size)
    make_topic(bench.broker, "extra", 4)
    members = bench.names("member")
    with bench.broker.wire(timeout=60) as wire:
        group_scenarios.wait_loaded(wire, ["large"])

        def beat_all(epoch: int) -> None:
            for number, member in enumerate(members):
                _heartbeat(wire, member, epoch, ["t", "extra"][: 1 + number % 2])

        bench.time("members_join", lambda: beat_all(0))
        bench.ottla("group_describe", "group", "describe", "large")
        bench.time("members_leave", lambda: beat_all(-1))


# The usual size of each subject.
SUBJECTS = {_records: 100_000, _topics: 500, _members: 100}


def run(system: str, options: argparse.Namespace) -> Numbers:
    seed = options.seed if options.seed is not None else random.getrandbits(32)
    print(f"    growth: --seed {seed}", file=sys.stderr, flush=True)
    out: Numbers = {}
    for subject, usual_size in SUBJECTS.items():
        measured = []
        for size in (usual_size, 10 * usual_size):
            with console_broker.running(Path(systems.new_folder(system))) as console:
                bench = Bench(console, size, random.Random(seed))
                subject(bench)
                measured.append(bench.seconds)
        usual, tenfold = measured
        for name, seconds in tenfold.items():
            out |= {f"{name}_s": seconds, f"{name}_factor": seconds / usual[name]}
            if peer := tenfold.get(f"{name}_kcat"):
                out[f"{name}_to_kcat"] = seconds / peer
    for schema in ("avro", "protobuf"):
        out[f"{schema}_write_to_read"] = out[f"produce_{schema}_s"] / out[f"consume_{schema}_s"]
    out["search_mb_per_s"] = 1000 / out["search_per_gb_s"]
    return prefixed("growth", out)
