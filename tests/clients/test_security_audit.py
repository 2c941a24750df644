"""The audit log has every failed login and every change."""

import urllib.error
import urllib.request

import pytest

from harness import acls, oauth, sasl
from harness.logins import SCRAM, Gate, is_open, session
from harness.tools import KafkaTools, run
from harness.waiting import eventually
from harness.wire import Wire, alter_config, create_topic

pytestmark = pytest.mark.ottla_only("Kafka has no audit log")

BROKER_LOGGER = 8
GUARDED = {
    **acls.AUTHORIZER,
    "super.users": "User:ANONYMOUS",
    "sasl.jaas.config": sasl.jaas("PLAIN", user_alice="secret"),
}


def test_a_failed_login_has_one_line_however_the_client_leaves(tmp_path):
    signer = oauth.SigningKey(tmp_path, "key")
    (tmp_path / "jwks").write_text(oauth.key_set(signer))
    settings = {
        "sasl.enabled.mechanisms": f"PLAIN,{SCRAM},OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": (tmp_path / "jwks").as_uri(),
        "ottla.log.level": "off,ottla::audit=off",
    }
    expired, expected = signer.token(exp=1), []
    with Gate(GUARDED | oauth.CLAIM_SETTINGS | settings) as broker:
        for mechanism, password, leave, reason in [
            ("OAUTHBEARER", expired, lambda _: None, "invalid token: expired"),
            ("OAUTHBEARER", expired, Wire.read_frame, "invalid token: expired"),
            ("OAUTHBEARER", expired, lambda wire: (wire.read_frame(), is_open(wire)), "invalid token: expired"),
            (
                "OAUTHBEARER",
                expired,
                lambda it: (it.read_frame(), sasl.authenticate(it, b"\1")),
                "invalid token: expired",
            ),
            (SCRAM, "wrong", Wire.read_frame, "closed"),
            ("PLAIN", "wrong", lambda _: None, "wrong password"),
        ]:
            with Wire(broker.addresses["SASL"]) as wire:
                sasl.handshake(wire, mechanism)
                wire.send("SaslAuthenticate", {"AuthBytes": next(sasl.tokens(mechanism, "alice", password))}, 2)
                leave(wire)
            expected.append(reason)
            eventually(lambda: len(broker.audit("authentication failed")) == len(expected))
            assert reason in broker.audit("authentication failed")[-1]["reason"]
        assert sasl.authentications(broker, result="failure") == len(expected)
        assert expired.split(".")[2] not in broker.audit_path.read_text()


@pytest.mark.parametrize("has_file", [False, True])
def test_no_log_level_hides_a_change(has_file):
    with Gate(GUARDED | ({} if has_file else {"ottla.audit.log.file": ""})) as broker, broker.wire() as wire:
        for logger in ("ottla::audit", "kafka.authorizer.logger"):
            assert bool(alter_config(wire, BROKER_LOGGER, "1", {logger: "OFF"})["ErrorCode"]) == has_file
        assert alter_config(wire, BROKER_LOGGER, "1", {"root": "OFF", "marker": "WARN"})["ErrorCode"] == 0
        assert create_topic(wire, "unseen")["ErrorCode"] == 0
        path = broker.audit_path if has_file else broker.log_path
        eventually(lambda: "unseen" in path.read_text())
        changes = "".join(line for line in path.read_text().splitlines() if "change applied" in line)
        assert ("marker" in changes, "unseen" in changes, "ottla::audit=OFF" in changes) == (True, True, not has_file)


@pytest.mark.parametrize("settings", [{"super.users": "User:ANONYMOUS", **acls.AUTHORIZER}, {}], ids=["ACLs", "logins"])
def test_the_http_port_of_a_secured_broker_changes_nothing(settings):
    def levels():
        with urllib.request.urlopen(f"{broker.http}/loglevel") as answer:
            return answer.read().decode()

    with Gate({"sasl.jaas.config": GUARDED["sasl.jaas.config"], **settings}) as broker:
        with pytest.raises(urllib.error.HTTPError, match="403"):
            urllib.request.urlopen(urllib.request.Request(f"{broker.http}/loglevel", b"marker=warn", method="PUT"))
        assert "marker" not in levels()
        run([broker.binary(), "config", "set", "broker-logger/1", "marker=WARN", "-b", broker.bootstrap])
        assert "marker=warn" in levels()


def test_a_flood_displaces_no_change():
    limits = {"ottla.audit.log.file.bytes": 4096, "ottla.audit.log.lines.per.second": 0}
    with Gate(GUARDED | limits) as broker, broker.wire() as admin:
        assert create_topic(admin, "evidence")["ErrorCode"] == 0
        with session(broker.addresses["SASL"], "PLAIN", "alice", "secret") as wire:
            for _ in range(100):
                assert create_topic(wire, "denied")["ErrorCode"] == acls.TOPIC_DENIED
        eventually(lambda: not broker.audit("change applied", ".1"))
        assert ["evidence" in str(line) for line in broker.audit("", ".changes")] == [True]


def test_a_token_without_a_handshake_is_a_failed_login():
    with Gate() as broker, Wire(broker.addresses["SASL"]) as wire:
        wire.send_raw(b"\0\0\0\x0d\0alice\0secret")
        assert "secret" not in str(eventually(lambda: broker.audit("authentication failed")))


@pytest.mark.root
def test_the_files_recover_from_deletion_and_a_full_disk(tmp_path):
    run(["mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", tmp_path])
    try:
        with Gate({"ottla.audit.log.file": tmp_path / "audit"}) as broker, broker.wire() as wire:
            broker.audit_path = tmp_path / "audit"
            broker.audit_path.rename(tmp_path / "moved")
            (tmp_path / "audit.changes").unlink()
            create_topic(wire, "first")
            with pytest.raises(OSError, match="No space"):
                (tmp_path / "ballast").write_bytes(bytes(1 << 16))
            for number in range(30):
                create_topic(wire, f"while-full-{number}")
            (tmp_path / "ballast").unlink()
            create_topic(wire, "last")
            for suffix in ("", ".changes"):
                first, *_, last = broker.audit("change applied", suffix)
                assert ("first" in first["detail"], "last" in last["detail"]) == (True, True)
            assert any("change applied" in line and "while-full-29" in line for line in broker.output().splitlines())
    finally:
        run(["umount", tmp_path])


def test_kafkas_tool_raises_the_level_and_a_backup_is_recorded(tmp_path):
    with Gate(GUARDED) as broker:
        KafkaTools(broker.bootstrap)(
            "configs", "--alter", "--broker-logger", 1, "--add-config", "kafka.authorizer.logger=DEBUG"
        )
        assert broker.ottla("cluster", "backup", tmp_path / "backup").returncode == 0
        assert broker.audit("authorization allowed")
        assert broker.audit("change applied")[-1]["action"] == "back up metadata"
