"""The credentials of a mirror, and the permissions that it needs in both clusters."""

import base64
import dataclasses
from pathlib import Path

import pytest

from harness import acls
from harness import partitions as at
from harness.brokers import Ottla
from harness.certificates import Authority
from harness.kafka_source import PASSWORD, USER, reader_acls
from harness.mirror import CLUSTER_ADMIN, Mirror, Refused, login_settings, metrics_text, request
from harness.tools import complete
from harness.waiting import eventually
from harness.wire import Wire, call_private, describe_config, fetch

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")

BROKER = 4


@pytest.fixture
def source(start_source):
    cluster = start_source(secure=True, authorizer=True)
    cluster.create("t")
    at.write(cluster, "t", "abc")
    with cluster.anyone() as wire:
        acls.replace(wire, reader_acls())
    return cluster


def login(source, **changes):
    profile = dataclasses.replace(source.profile("SCRAM"), **changes)
    return {"bootstrap.servers": source.address("SCRAM"), **login_settings(profile)}


def refusal(call, *arguments):
    with pytest.raises(Refused) as raised:
        call(*arguments)
    return raised.value


def everything_visible(broker):
    yield from (metrics_text(broker), broker.log_path.read_text())
    yield from (path.read_text() for path in broker.folder.glob("audit*"))
    with broker.wire() as wire:
        yield from (request(wire, {kind: {}}) for kind in ("describe", "describe_origins"))
        yield from (call_private(wire, CLUSTER_ADMIN, {kind: {}}) for kind in ("describe_cluster", "describe_broker"))
        yield from (describe_config(wire, BROKER, name) for name in ("", str(broker.node_id)))
        yield describe_config(wire, at.TOPIC, "t")
        yield fetch(wire, "__cluster_metadata", 0)


def test_credentials_appear_in_no_response_log_audit_line_or_metric(source, start_mirror):
    own = source.profile("MTLS")
    settings = login(source, certificate=own.certificate, key=own.key)
    logging = {"ottla.log.level": "trace", "ottla.audit.log.file": "audit"}
    mirror = start_mirror(source, "t", settings=settings, target_settings=logging, size=3, authorizer=True)
    mirror.wait_copied("t")
    mistakes = [
        login(source, password=f"{PASSWORD}-mistyped"),
        {"sasl.jaas.config": settings["sasl.jaas.config"][:-2]},
        {"ssl.keystore.key": settings["ssl.keystore.key"][:-40]},
        {"sasl.password": PASSWORD},
        {PASSWORD: ""},
    ]
    seen = [refusal(mirror.update, mistake) for mistake in mistakes]
    for broker in mirror.target.brokers.values():
        with broker.wire() as wire:
            request(wire, {"alter": {"name": mirror.name, "action": {"update": {"config": settings}}}})
    mirror.target.brokers[1].stop()
    mirror.target.brokers[1].restart()
    mirror.promote("t")
    seen += [item for broker in mirror.target.brokers.values() for item in everything_visible(broker)]

    visible = "\n".join(map(str, seen))
    assert "DEBUG" in visible and mirror.describe()["config"]["sasl.jaas.config"] is None
    for secret in (PASSWORD, Path(own.key).read_text().splitlines()[2]):
        data = secret.encode()
        for form in (secret, data.hex(), str(list(data))[1:-1], base64.b64encode(data).decode()):
            assert not [line for line in visible.splitlines() if form in line]


def test_a_broker_reads_no_file_and_trusts_only_the_given_authority(source, start_source, tmp_path):
    target = start_source()
    for changes, reason in [
        ({"ssl.truststore.location": source.authority.certificate}, "cannot read files"),
        (login(source, password="${env:PASSWORD}"), "placeholders"),
        (login(source, ca=str(Authority(tmp_path, "other").certificate)), "certificate"),
        (login(source, password="wrong"), "uthentication"),
        ({"source.cluster.id": "expected-id"}, "expected-id"),
    ]:
        assert reason in refusal(Mirror(target, source, login(source) | changes).create).message
    assert "cluster" in refusal(Mirror(target, target).create).message
    with target.anyone() as wire:
        assert request(wire, {"describe": {}}) == {"mirrors": []}


def test_changes_need_alter_and_are_audited_and_reports_need_describe(source):
    config, topics = {"config": {"bootstrap.servers": source.bootstrap}}, {"topics": ["t"]}
    actions = {
        **dict.fromkeys(["create", "update"], config),
        **dict.fromkeys(["start", "pause", "resume", "cancel_promotion", "stop"], topics),
        "recover": {**topics, "truncate": True},
        "promote": {**topics, "quiet_period_ms": 0},
        "delete": {},
    }
    changes = [{"alter": {"name": "audited", "action": {kind: fields}}} for kind, fields in actions.items()]
    report, origins = {"describe": {}}, {"describe_origins": {}}
    broker = acls.guard(Ottla({"ottla.audit.log.file": "audit"}))
    with broker, broker.wire() as admin, acls.connect(broker) as alice:
        assert {refusal(request, alice, body).code for body in [*changes, report]} == {acls.CLUSTER_DENIED}
        acls.replace(
            admin, [acls.Acl(acls.DESCRIBE), acls.Acl(acls.ALTER_CONFIGS), acls.Acl(acls.ALL, acls.TOPIC, "*")]
        )
        assert {refusal(request, alice, body).code for body in changes} == {acls.CLUSTER_DENIED}
        assert request(alice, report) == {"mirrors": []}
        acls.replace(admin, [acls.Acl(acls.ALTER)])
        for body in changes[:3]:
            request(alice, body)

        def audited():
            lines = (broker.folder / "audit.changes").read_text().lower().splitlines()
            return " ".join(line for line in lines if "user:alice" in line and "audited" in line)

        eventually(lambda: all(kind in audited() for kind in ("create", "update", "start")))
        eventually(lambda: request(admin, origins)["origins"])
        acls.replace(admin, [acls.Acl(acls.DESCRIBE)])
        assert request(alice, origins) == {"origins": []}
        assert request(alice, report)["mirrors"][0]["topics"] == []


def test_a_revoked_permission_or_password_is_reported_and_fails_nothing(source, start_mirror):
    mirror = start_mirror(source, "t", settings=login(source))
    mirror.wait_copied("t")
    with source.anyone() as wire:
        acls.replace(wire, [])
        row = mirror.wait_for("t", lambda row: "authoriz" in (row["waiting_for"] or "").lower())
        assert row["state"] == "MIRRORING"
        acls.replace(wire, reader_acls())
    source.set_password(USER, "rotated")
    source.brokers[1].stop()
    source.brokers[1].restart()
    eventually(lambda: "uthentication" in (mirror.describe()["source_error"] or ""), 60)
    at.write(source, "t", "d")
    mirror.update(login(source, password="rotated"))
    mirror.assert_equal("t")


@pytest.mark.parametrize("version", ["4", *(pytest.param(it, marks=pytest.mark.long) for it in ("2.8", "3.9"))])
def test_a_fence_that_would_lock_out_readers_is_refused(start_source, start_mirror, version):
    source = start_source(version, secure=True, authorizer=True, settings={"allow.everyone.if.no.acl.found": "true"})
    source.create("t")
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    arguments = ["mirror", "promote", mirror.name, "--topics", "t", "--fence-source", "-b", mirror.target.bootstrap]
    done = complete([Ottla.binary(), *arguments])
    assert done.returncode != 0 and "allow.everyone.if.no.acl.found" in done.stderr
    assert mirror.partitions("t")[0]["state"] == "MIRRORING"
    with source.anyone() as admin, Wire(source.address("SCRAM"), profile=source.profile("SCRAM")) as reader:
        assert not acls.describe(admin)
        assert fetch(reader, "t", 0, max_wait_ms=0)["ErrorCode"] == 0
        acls.replace(admin, [acls.Acl(acls.WRITE, acls.TOPIC, "t", principal="User:*", permission=acls.DENY)])
        assert fetch(reader, "t", 0, max_wait_ms=0)["ErrorCode"] == acls.TOPIC_DENIED
