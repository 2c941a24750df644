"""The subjects of the growth benchmark. Each fills a fresh broker, and times its operations."""

import json
import subprocess
import urllib.request

from harness import acls, sasl, transactions
from harness.brokers import Ottla, free_ports
from harness.certificates import Authority
from harness.waiting import eventually
from harness.wire import Wire, create_topic

from . import console_broker, console_schemas, group_scenarios, proc, sqs_api, systems
from .growth_timing import Bench
from .scenarios import is_cleaned, make_topic, wait_leaders

WORDS = ("blue", "cable", "cotton", "door", "gift", "invoice", "lamp", "parcel", "please", "steel", "Zürich")


def _write_lines(bench: Bench, keys: int = 0) -> None:
    """With `keys`, each line begins with one of so many, and a tab."""
    rng = bench.rng
    with (bench.broker.folder / "lines").open("w") as lines:
        for _ in range(bench.size):
            note = " ".join(rng.choices(WORDS, k=rng.randint(8, 24)))
            order = {"id": rng.getrandbits(40), "user": f"u-{rng.getrandbits(20)}", "paid": rng.random() < 0.9}
            key = f"{rng.randrange(keys)}\t" if keys else ""
            print(key + json.dumps(order | {"note": note}, ensure_ascii=False), file=lines)


def _produce_lines(bench: Bench, broker: Ottla) -> None:
    with (bench.broker.folder / "lines").open("rb") as lines:
        subprocess.run([broker.binary(), "produce", "t", "-q", "-b", broker.bootstrap], stdin=lines, check=True)


def _restart_with(bench: Bench, settings: dict[str, str]) -> None:
    bench.broker.settings |= settings
    bench.broker.stop()
    bench.broker.start()


def _records(bench: Bench) -> None:
    folder, rng = bench.broker.folder, bench.rng
    _write_lines(bench)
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
    bench.ottla("consume_period", "consume", "text", "--quiet", "--from", "@1h", "--until", "now")
    bench.ottla("consume_search", "consume", "text", *whole, "--search", "value.paid=false")
    bench.ottla("consume_group", "consume", "text", *whole[::2], "--group", "own", "--count", str(bench.size))
    bench.kcat("consume_group", "-G", "peer", "-X", "auto.offset.reset=earliest", "-q", "-c", str(bench.size), "text")
    bench.expect_lines("consume_period", "consume_group", "consume_group_kcat")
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
    bench.page("search_period", "/topics/text/search?from=time&time=1h&until=now&q=value.id%3C0")
    bench.page("export", "/topics/text/export?format=jsonl")
    bench.prepare("topic", "create", "packed", "--config", "compression.type=zstd")
    bench.ottla("recompress", "produce", "packed", "--quiet", source="lines")


def _compaction(bench: Bench) -> None:
    _write_lines(bench, keys=bench.size // 20)
    _restart_with(bench, {"log.cleaner.backoff.ms": "100"})
    with bench.broker.wire() as wire:
        assert create_topic(wire, "t", 1, {"segment.bytes": 1 << 20})["ErrorCode"] == 0
    bench.ottla("produce_keyed", "produce", "t", "--quiet", "--key-separator", "\t", source="lines")

    def compact() -> None:
        bench.prepare("config", "set", "topic/t", "cleanup.policy=compact")
        eventually(lambda: is_cleaned(bench.broker, "t"), 120)

    bench.time("compaction", compact, writes=True)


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
    make_topic(bench.broker, "wide", bench.size // 5)
    bench.page("preview_retention", "/topics/wide/setting?preview=on&key=retention.bytes&value=2GiB")
    bench.page("preview_empty", "/topics/wide/empty")
    bench.page("preview_reset", f"/groups/reset?preview=on&id={groups[0]}&topic=wide&to=earliest")
    further = bench.names("further")
    bench.ottla("topic_create", "topic", "create", *further, "--partitions", "1")
    bench.ottla("topic_delete", "topic", "delete", *further, "--yes")
    bench.ottla("rebalance_plan", "cluster", "rebalance")
    bench.broker.kill()
    bench.broker.start()
    with bench.broker.wire(timeout=60) as wire:
        group_scenarios.wait_loaded(wire, groups)
    bench.seconds["start_after_kill"] = proc.cpu_seconds(bench.broker.pid)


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


def _classic_members(bench: Bench) -> None:
    make_topic(bench.broker, "t", bench.size)
    group_scenarios.make_coordinator(bench.broker, ["bench-0"])
    with group_scenarios.members(bench.broker, "join", 1, bench.size, 1) as (_, cost):
        bench.seconds["classic_join"] = cost.cpu


def _users(bench: Bench) -> None:
    broker, users = bench.broker, bench.names("user")
    authority = Authority(broker.folder)
    listeners = sasl.listener_settings(broker, {"TLS": "SSL", "USERS": "SASL_PLAINTEXT"}, free_ports(2))
    access = {"super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "SCRAM-SHA-256"}
    _restart_with(bench, listeners | access | acls.AUTHORIZER | authority.broker_settings(authority.issue("broker")))
    rules = [acls.Acl(acls.READ, acls.TOPIC, user, principal=f"User:{user}") for user in users]
    logins = [sasl.upsertion(user, user, "SCRAM-SHA-256") for user in users]
    with broker.wire(timeout=60) as wire:
        bench.time("acl_add", lambda: acls.create(wire, rules))
        bench.time("user_create", lambda: sasl.alter_users(wire, logins))
        eventually(lambda: acls.describe(wire) == set(rules))
    bench.ottla("acl_list", "acl", "list")
    bench.ottla("acl_check", "acl", "check", "--principal", users[0], "--topic", users[0])
    bench.ottla("user_list", "user", "list")
    context = authority.context()

    def log_in() -> None:
        for user in users:
            with Wire(broker.addresses["USERS"]) as wire:
                assert sasl.log_in(wire, "SCRAM-SHA-256", user, user)["ErrorCode"] == 0

    def shake_hands() -> None:
        for _ in users:
            with Wire(broker.addresses["TLS"], tls=context) as wire:
                wire.advertised()

    bench.time("scram_logins", log_in)
    bench.time("tls_handshakes", shake_hands)


def _transactions(bench: Bench) -> None:
    make_topic(bench.broker, "t", 1)
    with transactions.Client(bench.broker.bootstrap) as client:

        def commit_all(names: list[str]) -> None:
            for name in names:
                producer = client.producer(name)
                producer.write("t", "paid")
                assert producer.end(transactions.COMMIT) == "NONE"

        commit_all(["first"])
        bench.time("transactions", lambda: commit_all(bench.names("payer")))
    bench.ottla("transaction_list", "transaction", "list")


def _queues(bench: Bench) -> None:
    names = bench.names("queue")
    for name in names:
        bench.prepare("queue", "create", name)
    bench.ottla("queue_list", "queue", "list")
    bench.page("page_queues", "/groups")
    address = bench.broker.settings[sqs_api.LISTENER]
    bench.time("sqs_list", lambda: sqs_api.call(address, "ListQueues", repeats=100))
    bench.time("sqs_find", lambda: sqs_api.call(address, "GetQueueUrl", repeats=1000, QueueName=names[-1]))


def _jobs(bench: Bench) -> None:
    _write_lines(bench)
    bench.prepare("queue", "create", "mails")
    bench.ottla("produce_delayed", "produce", "mails", "--quiet", "--delay", "1d", source="lines")
    bench.ottla("queue_describe", "queue", "describe", "mails")
    bench.ottla("queue_jobs", "queue", "jobs", "mails", "--state", "delayed", "-n", "50", "-o", "json")
    bench.ottla("queue_purge", "queue", "purge", "mails", "-o", "json")


def _backup(bench: Bench) -> None:
    _write_lines(bench)
    _restart_with(bench, {"ottla.tier.url": f"file://{bench.broker.folder}/bucket", "ottla.backup.enable": "true"})
    make_topic(bench.broker, "t", 6)

    def back_up() -> None:
        _produce_lines(bench, bench.broker)
        bench.prepare("cluster", "upload")

    bench.time("backup", back_up, writes=True)
    bench.ottla("backup_verify", "cluster", "verify-backup")
    bench.prepare("topic", "delete", "t", "--yes")
    bench.ottla("undelete", "topic", "undelete", "t")
    bench.ottla("consume_bucket", "consume", "t", "--from-beginning", "--until-end", "--quiet")
    bench.expect_lines("consume_bucket")


def _mirror(bench: Bench) -> None:
    _write_lines(bench)
    with systems.BenchOttla(folder=systems.new_folder("source")) as source:
        make_topic(source, "t", 6)
        _produce_lines(bench, source)
        settings = bench.broker.folder / "mirror.properties"
        settings.write_text(f"bootstrap.servers={source.bootstrap}\n")
        bench.prepare("mirror", "create", "old", "--mirror-config", str(settings))

        def is_copied() -> bool:
            with bench.broker.wire() as wire:
                return bool(sum(wait_leaders(wire, "t", 6).values()) == bench.size)

        def copy() -> None:
            bench.prepare("mirror", "start", "old", "--topics", "t")
            eventually(is_copied, 120, pause=0.1)

        bench.time("mirror_copy", copy, writes=True)
        bench.ottla("mirror_verify", "mirror", "verify", "old")


# The usual size of each subject.
SUBJECTS = {
    _records: 100_000,
    _compaction: 100_000,
    _topics: 500,
    _members: 100,
    _classic_members: 100,
    _users: 200,
    _transactions: 300,
    _queues: 20,
    _jobs: 100_000,
    _backup: 100_000,
    _mirror: 100_000,
}
