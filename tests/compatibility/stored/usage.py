"""Continues the work of the clients that wrote an archive. Each step keeps the record of what was written current."""

import functools
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from builds import succeed

from harness import acls, batches, quotas, sasl
from harness.security import Profile
from harness.transactions import ABORT, COMMIT, GROUP_KEY, TV2, Client, code
from harness.wire import Wire, fetch, produce, topic_id

from . import declared, handovers, moves, records, state, tiers
from .archive import ARCHIVES, LAYOUTS, MIRROR_LEVEL_SETTINGS, StoredCluster, sasl_address, stored_cluster
from .mirrors import RUNNING, Mirrors
from .queues import Queues
from .records import ABORTED, COMMITTED, RawProducer, Writer, record
from .workload import PASSWORD, PROTOCOLS


class Usage:
    """The steps, for a running cluster and the `written.json` of its archive."""

    def __init__(self, cluster: StoredCluster, client: Client, written: Any) -> None:
        self.cluster, self.client, self.state = cluster, client, written["state"]
        self.logs, self.outcomes, self.open = written["logs"], written["outcomes"], written["open"]
        self.written, self.has_tier_level = written, "handovers" in self.state
        self.queues = Queues(cluster, client, self.logs, self.state["groups"])
        self.mirrors = Mirrors(cluster, written) if "mirrors" in self.state else None

    def verify_records(self) -> None:
        records.verify(self.cluster.bootstrap, self.logs, self.outcomes)

    def _produce(self, name: str, batch: bytes) -> Any:
        topic, index = records.split(name)
        return self.client.request(lambda: produce(self.client.leader(topic, index), topic, batch, index))

    def resume_idempotent_producers(self) -> None:
        """Repeats the last batch of each producer in a partition, skips a sequence number, and continues."""
        last_batches = {batch.producer_id: batch for batch in state.stored_batches(self.client, "orders", 0)}
        assert len(last_batches) == len(self.state["partitions"]["orders/0"]["producers"]) > 1
        for last in last_batches.values():
            repeated = self._produce("orders/0", bytes(8) + last.data[8:])
            assert (code(repeated), repeated["BaseOffset"]) == ("NONE", last.base_offset)
            now = self.cluster.now_ms()
            skipping, following = (
                batches.batch([b"next"], timestamps=[now], producer=(last.producer_id, last.producer_epoch, sequence))
                for sequence in (last.base_sequence + last.count + 1, last.base_sequence + last.count)
            )
            assert code(self._produce("orders/0", skipping)) == "OUT_OF_ORDER_SEQUENCE_NUMBER"
            offset = succeed([self._produce("orders/0", following)])[0]["BaseOffset"]
            self.logs["orders/0"].append(record(now, None, "next") | {"offset": offset})

    def allocate_producer_ids(self) -> None:
        used = [int(key) for partition in self.state["partitions"].values() for key in partition["producers"]]
        for broker in self.cluster.brokers.values():
            with broker.wire() as wire:
                answer = self.client.request(functools.partial(wire.call, "InitProducerId", TransactionalId=None))
            assert succeed([answer])[0]["ProducerId"] > max(used)

    def resume_group_members(self) -> None:
        """Each stored member sends a heartbeat and commits an offset, without joining again."""
        for group in ("classic", "consumer"):
            wire = self.client.coordinator(group, GROUP_KEY)
            for offset, (member_id, member) in enumerate(self.state["groups"][group]["members"].items(), 50):
                identity = {"GroupId": group, "MemberId": member_id}
                if group == "classic":
                    epoch = member["generation"]
                    succeed([wire.call("Heartbeat", identity | {"GenerationId": epoch})])
                else:
                    epoch = member["MemberEpoch"]
                    owned = [{"TopicId": topic_id(wire, "orders"), "Partitions": member["Assignment"]["orders"]}]
                    body = identity | {"MemberEpoch": epoch, "TopicPartitions": owned}
                    assert succeed([wire.call("ConsumerGroupHeartbeat", body)])[0]["MemberEpoch"] == epoch
                topics = [{"Name": "orders", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": offset}]}]
                body = identity | {"GenerationIdOrMemberEpoch": epoch, "Topics": topics}
                succeed(wire.call("OffsetCommit", body, 9)["Topics"][0]["Partitions"])
                assert self.client.committed(group, "orders") == offset

    def finish_open_transactions(self) -> None:
        """In each protocol, one transaction writes another record and commits, and the other one aborts."""
        for name, stored in self.open.items():
            assert self.client.committed(name, "orders") == "UNSTABLE_OFFSET_COMMIT"
            producer = RawProducer(self.client, name, PROTOCOLS[name[:3]], self.cluster.now_ms())
            producer.id, producer.epoch, producer.sequences = stored["id"], stored["epoch"], {("payments", 0): 1}
            transaction, commits = f"{name} {name[-1]}", name in ("tv1-open-0", "tv2-open-1")
            producer.append(self.logs, "payments/0", transaction)
            producer.finish(COMMIT if commits else ABORT)
            self.outcomes[transaction] = COMMITTED if commits else ABORTED
            before = self.state["groups"][name]["offsets"]["orders/0"]["CommittedOffset"]
            assert self.client.committed(name, "orders") == (stored["offset"] if commits else before)

    def _fetch_as(self, topic: str, profile: Profile) -> Any:
        with Wire(sasl_address(self.cluster.leader(topic)), profile=profile) as wire:
            return fetch(wire, topic, self.logs[f"{topic}/0"][0]["offset"])

    def log_in_as_stored_users(self) -> None:
        """The users can log in, and their ACLs apply."""
        denied = dict.fromkeys(["trimmed", "stamped", "table"], acls.TOPIC_DENIED)
        for user in self.state["security"]["users"]:
            for mechanism in sasl.SCRAM:
                profile = Profile(mechanism=mechanism, user=user, password=PASSWORD)
                assert self._fetch_as("orders", profile)["Records"]
                for name, password in [(user, "wrong"), (user.replace("user", "removed"), PASSWORD)]:
                    with Wire(sasl_address(1)) as wire:
                        refused = sasl.log_in(wire, mechanism, name, password)
                        assert refused["ErrorCode"] == sasl.SASL_AUTHENTICATION_FAILED
            assert {topic: self._fetch_as(topic, profile)["ErrorCode"] for topic in denied} == denied

    def exceed_stored_quotas(self) -> None:
        asked = [{"Topic": "orders", "Partitions": [{"Partition": 0, "PartitionMaxBytes": 1 << 20}]}]
        for client_id in ("slow-0", "slow-1", "other"):
            with self.cluster.brokers[self.cluster.leader("orders")].wire(client_id=client_id) as wire:
                answer = wire.call("Fetch", {"Topics": asked, "MaxBytes": 1 << 20}, 12)
            has_quota = client_id != "other" and bool(self.state["security"]["quotas"])
            assert (answer["ThrottleTimeMs"] > 0) == has_quota, client_id

    def write_everywhere(self) -> None:
        """Appends to each writable partition, and waits until the cleaner has merged old and new compacted segments."""
        now = self.cluster.now_ms()
        copies_and_queues = (RUNNING, handovers.DRILLED, declared.PREFIX, f"dlq.{declared.PREFIX}")
        writable = [name for name in self.logs if not name.startswith(copies_and_queues)]
        Writer(self.cluster.bootstrap, self.logs).write_all({name: [record(now, "key-7", "new")] for name in writable})
        assert abs(self.logs["stamped/0"][-1]["timestamp"] - now) < 60_000, "the broker's clock is not set"
        table = self.logs["table/0"]
        table[:] = records.compacted(table, table[-1]["offset"])
        self.cluster.wait_until_compacted("table", len(table))
        self.verify_records()

    def resume_mirrors(self) -> None:
        """One topic of the running mirror is promoted, and the other one stays a copy."""
        if self.mirrors:
            self.mirrors.write_past_the_promotions()
            self.mirrors.continue_copying()
            self.mirrors.promote(0)
        if self.has_tier_level:
            handovers.finish(self.cluster, self.written)

    def end_mirrors(self) -> None:
        if self.mirrors:
            self.mirrors.promote(1)
            self.mirrors.fail_back()

    def resume_queues(self) -> None:
        """Advances the clock, so transactions must have ended. One delayed record of each group keeps waiting."""
        self.queues.resume_members()
        self.queues.deliver_available_records()
        if self.has_tier_level:
            declared.resume(self.cluster, self.logs)
        self.queues.deliver_after_two_hours()

    def redrive_dead_jobs(self, by_producing: bool = False) -> None:
        if self.has_tier_level:
            declared.redrive(self.cluster, self.logs, by_producing)

    def repeat_no_job(self) -> None:
        if self.has_tier_level:
            declared.repeat_nothing(self.cluster, self.logs)

    def continue_uploading(self) -> None:
        if self.has_tier_level:
            tiers.continue_uploading(self.cluster)

    def finish_move_plans(self) -> None:
        moves.finish(self.cluster, self.state.get("move_plans", {}))

    def use_newest_features(self) -> None:
        """Runs transactions, and stores a user with an ACL and a quota."""
        producer = RawProducer(self.client, "new", TV2, self.cluster.now_ms())
        assert producer.init() == "NONE"
        for outcome, result, offset in [(COMMITTED, COMMIT, 30), (ABORTED, ABORT, 31)]:
            producer.append(self.logs, "orders/1", f"new {outcome}")
            producer.send_offset("idle-0", "orders", offset)
            producer.finish(result)
            self.outcomes[f"new {outcome}"] = outcome
            assert self.client.committed("idle-0", "orders") == 30
        # A coordinator stores the completion of a transaction later, and repeats the markers if it is killed first.
        # The response to this request waits for a newer record.
        assert producer.init() == "NONE"
        with self.cluster.brokers[self.cluster.leader("orders")].wire() as wire:
            sasl.set_password(wire, "new", PASSWORD)
            assert acls.create(wire, [acls.Acl(acls.READ, acls.TOPIC, "orders", principal="User:new")]) == [0]
            quotas.set_quota(wire, {"user": "new"}, producer_byte_rate=1e9)
        assert self._fetch_as("orders", Profile(mechanism="SCRAM-SHA-512", user="new", password=PASSWORD))["Records"]


@contextmanager
def reopened(executable: str, archive: str, now_ms: int, is_rebooted: bool, settings: Any = None) -> Iterator[Usage]:
    """Starts a cluster on an archive such as `4633718-killed`."""
    with stored_cluster(executable, LAYOUTS[archive.split("-")[1]], now_ms) as cluster:
        written = cluster.unpack(ARCHIVES / f"{archive}.tar.xz", is_rebooted)
        cluster.secure()
        if "mirrors" in written["state"]:
            cluster.configure(MIRROR_LEVEL_SETTINGS)
            cluster.source.start()
        if cluster.bucket.exists():
            cluster.add_bucket()
        cluster.configure({"connection.failed.authentication.delay.ms": 0} | (settings or {}))
        cluster.start().wait_until_whole()
        with Client(cluster.bootstrap) as client:
            yield Usage(cluster, client, written)
