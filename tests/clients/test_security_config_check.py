"""`ottla config check` warns of the files that a running broker would refuse."""

import pytest

from harness import acls
from harness.certificates import Authority
from harness.setups import check

pytestmark = pytest.mark.ottla_only("config check")


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


@pytest.fixture
def report_of(ca, tmp_path):
    def report(changes):
        settings = {
            **acls.AUTHORIZER,
            **ca.broker_settings(ca.issue("node"), "required"),
            "super.users": "User:CN=node",
            "node.id": 1,
            "log.dirs": tmp_path / "data",
            "listeners": "NODES://localhost:9091,CLIENTS://localhost:9092,QUORUM://localhost:9093",
            "listener.security.protocol.map": "NODES:SSL,CLIENTS:SSL,QUORUM:SSL",
            "inter.broker.listener.name": "NODES",
            "controller.listener.names": "QUORUM",
            "controller.quorum.voters": "1@localhost:9093,2@localhost:9193,3@localhost:9293",
            **changes,
        }
        path = tmp_path / "server.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return check(path)

    return report


def test_files_that_shut_out_clients_or_nodes_get_one_warning_each(ca, report_of, tmp_path):
    assert report_of({})["warnings"] == []
    (tmp_path / "lists").write_text(ca.revocation_list(issued_days=-2, days=-1))
    of_clients = "listener.name.clients.ssl.keystore.location"
    for key, value, words in [
        ("ssl.keystore.location", ca.issue("other").keystore, "not in super.users (on NODES, QUORUM)"),
        (of_clients, ca.issue("node", days=-1).keystore, "expired"),
        (of_clients, ca.issue("node", ["DNS:other"]).keystore, "is not valid for name"),
        ("ottla.tls.crl.location", tmp_path / "lists", "expired"),
        ("ssl.principal.mapping.rules", "RULE:^OU=(.*)$/$1/", "no rule in"),
        ("listener.name.nodes.ssl.client.auth", "none", "User:ANONYMOUS on listener NODES"),
    ]:
        report = report_of({key: value})
        assert report["valid"], report["errors"]
        assert [words in warning for warning in report["warnings"]] == [True], report["warnings"]


def test_an_invalid_listener_is_not_taken_for_an_open_one(ca, report_of, tmp_path):
    (tmp_path / "lists").write_text(ca.revocation_list())
    prefix = "listener.name.quorum"
    report = report_of(
        {f"{prefix}.ssl.enabled.protocols": "TLSv1.1", f"{prefix}.ottla.tls.crl.location": tmp_path / "lists"}
    )
    assert ["ssl.enabled.protocols" in error["message"] for error in report["errors"]] == [True]
    assert report["warnings"] == []
