"""A revocation list in a Secret reaches running brokers."""

import subprocess

import pytest

from harness.security import Authority, answers, listener, put_secret
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.timeout(600)]


def test_a_certificate_is_revoked_without_a_restart(other_cluster, tmp_path):
    ca = Authority(tmp_path / "company")
    leaver, stayer = ca.issue("leaver"), ca.issue("stayer")
    name = f"{other_cluster.name}-company"
    (tmp_path / "index").touch()
    (tmp_path / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\n")

    def openssl_ca(*arguments):
        command = ["openssl", "ca", "-config", "ca.cnf", "-cert", ca.certificate, "-keyfile", ca.key, *arguments]
        return subprocess.check_output(command, cwd=tmp_path, text=True)

    def publish(lists):
        put_secret(other_cluster.namespace, name, {"ca.crt": ca.certificate.read_text(), "ca.crl": lists})

    publish(openssl_ca("-gencrl", "-crldays", "2"))
    authentication = {"type": "tls", "caSecretName": name, "crlSecretName": name}
    mutual = {"name": "mutual", "port": 9095, "type": "NodePort", "authentication": authentication}
    cluster = other_cluster.create(**other_cluster.spec, replicas=1, listeners=[mutual])
    cluster.wait_settled(1)
    pods = cluster.uids()
    address = tuple(listener(cluster, "mutual")["bootstrap"].split(",")[0].split(":"))
    eventually(lambda: answers(address, leaver))

    openssl_ca("-revoke", leaver[0])
    publish(openssl_ca("-gencrl", "-crldays", "2"))
    eventually(lambda: not answers(address, leaver), 150)
    publish("Not Found")
    eventually(lambda: cluster.condition("Stalled")[:2] == ("True", "InvalidCertificate"), 150)
    assert answers(address, stayer) and not answers(address, leaver)
    assert cluster.uids() == pods
