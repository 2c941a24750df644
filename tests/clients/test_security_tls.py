"""SSL listeners: real clients, store formats, refusals, hostile handshakes and reloading."""

import contextlib
import os
import random
import shutil
import socket
import ssl
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from kafka import KafkaProducer

from harness import brokers
from harness.certificates import Authority, mount_secret, openssl
from harness.tools import KafkaTools, complete, run
from harness.waiting import eventually
from harness.wire import Wire, alter_config, error_name
from test_groups_metrics import scrape

pytestmark = pytest.mark.ottla_only("uses Ottla's metrics, log, directory stores and automatic reloading")

PASSWORD = "store-secret"
BROKER = 4


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tls")
    ca, other = Authority(folder, "ca"), Authority(folder, "other")
    return SimpleNamespace(
        folder=folder, ca=ca, other=other, server=ca.issue("broker"), alice=ca.issue("/O=Example/CN=Alice")
    )


def keytool(*arguments):
    run(["keytool", "-J-XX:TieredStopAtLevel=1", *arguments, "-storepass", PASSWORD, "-noprompt"])


def listener_settings(pki):
    """One listener for each way of configuring TLS."""
    ca, server, folder = pki.ca, pki.server, pki.folder
    mount_secret(folder / "secret", server.secret(ca.pem))
    encrypted = openssl("pkcs8", "-topk8", "-v2", "aes256", "-in", server.key, "-passout", f"pass:{PASSWORD}")
    legacy = openssl("pkcs8", "-topk8", "-v1", "PBE-SHA1-3DES", "-in", server.key, "-passout", f"pass:{PASSWORD}")
    (folder / "legacy.pem").write_text(legacy + server.certificate.read_text())
    keytool("-genkeypair", "-keystore", folder / "keytool.p12", "-keyalg", "RSA", "-dname", "CN=localhost")
    keytool("-importcert", "-keystore", folder / "trust.p12", "-file", ca.certificate)
    pkcs12 = {"ssl.keystore.type": "PKCS12", "ssl.keystore.password": PASSWORD, "ssl.truststore.password": PASSWORD}
    return {
        "SSL": {},
        "MTLS": {"ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:^CN=(.*),O=Example$/$1/L"},
        "REQUESTED": {
            "ssl.client.auth": "requested",
            "ssl.keystore.location": folder / "legacy.pem",
            "ssl.key.password": PASSWORD,
        },
        "TLS12": {"ssl.enabled.protocols": "TLSv1.2", "ssl.cipher.suites": "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"},
        "INLINE": {
            "ssl.keystore.location": "",
            "ssl.keystore.key": encrypted.replace("\n", " \\\n"),
            "ssl.keystore.certificate.chain": server.certificate.read_text().replace("\n", "\\n"),
            "ssl.key.password": PASSWORD,
        },
        "OPENSSL": {
            **pkcs12,
            "ssl.keystore.location": ca.issue("broker", key_type="rsa").pkcs12(PASSWORD, "-certfile", ca.certificate),
            "ssl.truststore.location": folder / "trust.p12",
            "ssl.client.auth": "required",
        },
        "KEYTOOL": {**pkcs12, "ssl.keystore.location": folder / "keytool.p12"},
        "VERSION1": {"ssl.keystore.location": ca.issue("localhost", version=1).keystore},
        "EXPIRED": {"ssl.keystore.location": ca.issue("broker", days=-1).keystore},
        "MISNAMED": {"ssl.keystore.location": ca.issue("broker", names=["DNS:elsewhere"]).keystore},
        "SECRET": {
            "ssl.keystore.location": folder / "secret",
            "ssl.truststore.location": folder / "secret",
            "ssl.client.auth": "required",
        },
    }


@pytest.fixture(scope="module")
def secured(pki):
    """A broker whose `at` maps the name of each listener to its address."""
    listeners = listener_settings(pki)
    item = brokers.Ottla({
        **pki.ca.broker_settings(pki.server),
        **{f"listener.name.{name.lower()}.{key}": value for name, own in listeners.items() for key, value in own.items()},
        "listener.security.protocol.map": ",".join(f"{name}:SSL" for name in listeners),
        "ottla.log.level": "info,ottla::audit=debug",
        "ottla.tls.reload.interval.ms": 20,
        "ottla.tls.handshakes.max": 50,
        "ottla.tls.handshake.timeout.ms": 60_000,
    })
    item.at = {"PLAINTEXT": item.bootstrap}
    item.at.update(zip(listeners, (f"127.0.0.1:{port}" for port in brokers.free_ports(len(listeners)))))
    addresses = ",".join(f"{name}://{address}" for name, address in item.at.items())
    item.settings.update({"listeners": addresses, "advertised.listeners": addresses})
    with item:
        yield item
        log = item.log_path.read_text()
        assert PASSWORD not in log


def is_served(address, context):
    try:
        with Wire(address, tls=context) as wire:
            return wire.call("ApiVersions", version=0)["ErrorCode"] == 0
    except (ssl.SSLError, ConnectionError):
        return False


def await_log(broker, *words):
    eventually(lambda: any(all(word in line for word in words) for line in broker.log_path.read_text().splitlines()))


def ottla(address, properties, *words):
    return run([os.environ["OTTLA_BIN"], *words, "-b", address, "--command-config", properties], check=False)


@pytest.mark.parametrize("listener", ["SSL", "MTLS", "TLS12", "INLINE", "OPENSSL"])
def test_librdkafka_round_trip(secured, pki, name, listener):
    settings = {"bootstrap.servers": secured.at[listener], **pki.ca.librdkafka_settings(pki.alice)}
    values = [os.urandom(size) for size in (1, 16_384, 70_000, 900_000) * 3]
    producer = Producer({**settings, "enable.idempotence": True})
    for value in values:
        producer.produce(name, value)
    assert producer.flush(60) == 0
    with contextlib.closing(Consumer({**settings, "group.id": name, "check.crcs": True})) as consumer:
        consumer.assign([TopicPartition(name, 0, 0)])
        assert [message.value() for message in consumer.consume(len(values), 60)] == values


def test_java_and_kafka_python_with_client_certificates(secured, pki, name, tmp_path):
    producer = KafkaProducer(
        bootstrap_servers=secured.at["MTLS"], security_protocol="SSL", ssl_context=pki.ca.context(pki.alice)
    )
    with contextlib.closing(producer):
        for _ in range(20):
            producer.send(name, b"x" * 50_000).get(60)
    properties = pki.ca.write_properties(tmp_path / "client.properties", pki.alice)
    command = KafkaTools(secured.at["MTLS"]).command(
        "console-consumer", "--command-config", properties, "--topic", name, "--partition", 0, "--offset", "earliest",
        "--max-messages", 20, "--command-property", "max.partition.fetch.bytes=100000",
    )
    # Java updates its keys after 128 GiB. This limit makes it do so after every other fetch.
    (tmp_path / "java.security").write_text("jdk.tls.keyLimits=AES/GCM/NoPadding KeyUpdate 2^17\n")
    command[1:1] = [f"-Djava.security.properties={tmp_path}/java.security"]
    assert run(command).split() == ["x" * 50_000] * 20
    await_log(secured, "authentication succeeded", "User:alice", "MTLS")


def test_wrong_clients_are_refused_and_audited(secured, pki):
    for own, reason in [
        (None, "no certificates"),
        (pki.other.issue("/O=Example/CN=Alice"), "which is not in the trust store"),
        (pki.ca.issue("/O=Example/CN=Alice", days=-1), "expired"),
        (pki.ca.issue("/O=Other/CN=Mallory"), "no rule in ssl.principal.mapping.rules matches CN=Mallory,O=Other"),
    ]:
        assert not is_served(secured.at["MTLS"], pki.ca.context(own))
        await_log(secured, "authentication failed", "MTLS", reason)
    closed = 'ottla_connections_closed_total{listener="MTLS",reason="tls_handshake"}'
    eventually(lambda: int(scrape(secured)[closed]) >= 4)


def test_a_requested_certificate_is_optional_but_must_be_valid(secured, pki):
    certificates = [None, pki.alice, pki.other.issue("x"), pki.other.issue("x", version=1)]
    served = [is_served(secured.at["REQUESTED"], pki.ca.context(own)) for own in certificates]
    assert served == [True, True, False, False]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def test_a_version_1_client_certificate_is_accepted(secured, pki, version):
    context = pki.ca.context(pki.ca.issue("/O=Example/CN=Old", version=1, key_type="rsa"))
    context.maximum_version = version
    assert is_served(secured.at["MTLS"], context)


def test_protocols_and_cipher_suites_are_restricted(secured, pki):
    with Wire(secured.at["TLS12"], tls=pki.ca.context()) as wire:
        assert wire.socket.cipher()[:2] == ("ECDHE-ECDSA-AES128-GCM-SHA256", "TLSv1.2")
    context = pki.ca.context()
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    assert is_served(secured.at["SSL"], context) and not is_served(secured.at["TLS12"], context)


def test_the_cli_verifies_the_broker(secured, pki, tmp_path):
    good = pki.ca.write_properties(tmp_path / "good", pki.alice)
    (tmp_path / "plain").write_text("")
    (tmp_path / "unnamed").write_text(good.read_text() + "ssl.endpoint.identification.algorithm=\n")
    (tmp_path / "own").write_text(
        f"security.protocol=SSL\nssl.truststore.location={pki.folder}/keytool.p12\nssl.truststore.password={PASSWORD}\n"
    )
    by_name = {name: address.replace("127.0.0.1", "localhost") for name, address in secured.at.items()}
    for address, properties, error in [
        (secured.at["MTLS"], good, None),
        (secured.at["TLS12"], good, None),
        (secured.at["MISNAMED"], tmp_path / "unnamed", None),
        (by_name["VERSION1"], good, None),
        (by_name["KEYTOOL"], tmp_path / "own", None),
        (secured.at["VERSION1"], good, "not valid for name"),
        (secured.at["MISNAMED"], good, "not valid for name"),
        (secured.at["EXPIRED"], good, "expired"),
        (secured.at["SSL"], pki.other.write_properties(tmp_path / "other"), "ssl.truststore.location"),
        (secured.at["MTLS"], pki.ca.write_properties(tmp_path / "anonymous"), "CertificateRequired"),
        (secured.at["SSL"], tmp_path / "plain", "security.protocol"),
        (secured.at["PLAINTEXT"], good, "check that the listener uses TLS"),
    ]:
        status, output = ottla(address, properties, "topic", "list")
        assert (status != 0 and error in output) if error else status == 0, (address, properties, output)
    await_log(secured, "plaintext to a TLS listener")
    await_log(secured, "TLS handshake on a PLAINTEXT listener")


def test_librdkafka_reports_an_untrusted_broker(secured, pki):
    errors = []
    producer = Producer({
        "bootstrap.servers": secured.at["SSL"], "error_cb": errors.append, "log_level": 0,
        **pki.other.librdkafka_settings(),
    })
    eventually(lambda: producer.poll(0.1) >= 0 and KafkaError._SSL in [error.code() for error in errors], 60)


def test_stalled_and_malformed_handshakes_do_not_lock_out_clients(secured, pki):
    host, port = secured.at["SSL"].split(":")
    hello = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"
    endless = b"\x16\x03\x01\x00\x04\x01\x00\xff\xff" + b"\x16\x03\x01\x00\x01\x00" * 10_000
    with contextlib.ExitStack() as sockets:
        for opening in [b"", hello] * 70 + [b"\x16" + os.urandom(20_000) for _ in range(20)] + [endless]:
            with contextlib.suppress(ConnectionError):
                sockets.enter_context(socket.create_connection((host, int(port)))).sendall(opening)
        assert is_served(secured.at["SSL"], pki.ca.context())
        await_log(secured, "ottla.tls.handshakes.max was reached")
        await_log(secured, "handshake message is too large")


def exchange_in_pieces(address, context, dice, is_damaged):
    """Performs a handshake and a request, with random record and packet boundaries. Returns the response."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = context.wrap_bio(incoming, outgoing, server_hostname="localhost")

    def pieces(data, largest):
        while data:
            size = dice.randint(1, largest)
            yield data[:size]
            data = data[size:]

    def drive(step, is_hello=False):
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step()
            data = bytearray(outgoing.read())
            if is_hello:
                data = bytearray().join(data[:3] + len(part).to_bytes(2, "big") + part for part in pieces(data[5:], 99))
            if data and is_damaged and dice.random() < 0.5:
                data[dice.randrange(len(data))] ^= 1 << dice.randrange(8)
                data += os.urandom(70_000)
            for piece in pieces(data, 3000):
                wire.send_raw(piece)
            incoming.write(wire.socket.recv(1 << 16) or b"closed")
            is_hello = False

    with Wire(address) as wire:
        drive(session.do_handshake, is_hello=True)
        session.write(bytes.fromhex("0000000a 0012 0000 00000007 ffff"))
        return drive(session.read)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def test_fragmented_handshakes_succeed_and_damaged_ones_do_no_harm(secured, pki, version):
    names = [f"DNS:name-{number}.example.com" for number in range(900)]
    context = pki.ca.context(pki.ca.issue("/O=Example/CN=Larger than a record", names=names))
    context.maximum_version = version
    dice = random.Random(7)
    for _ in range(int(os.environ.get("OTTLA_TEST_TLS_ROUNDS", 20))):
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            exchange_in_pieces(secured.at["MTLS"], context, dice, is_damaged=True)
        assert exchange_in_pieces(secured.at["MTLS"], context, dice, is_damaged=False)[4:8] == b"\0\0\0\7"


def served_certificate(address, context):
    with Wire(address, tls=context) as wire:
        wire.call("ApiVersions", version=0)
        return wire.socket.getpeercert(binary_form=True)


def der(certificate):
    return ssl.PEM_cert_to_DER_cert(certificate.certificate.read_text())


def test_certificates_are_reloaded_and_bad_ones_are_not(secured, pki):
    address, context, secret = secured.at["SECRET"], pki.ca.context(pki.alice), pki.folder / "secret"
    failed = 'ottla_tls_reload_failed{listener="SECRET"}'
    renewed = [pki.ca.issue("broker"), pki.ca.issue("broker", days=5)]
    with Wire(address, tls=context) as established:
        for swap in range(100):
            mount_secret(secret, renewed[swap % 2].secret(pki.ca.pem))
            assert is_served(address, context)
        good = renewed[1].secret(pki.ca.pem)
        eventually(lambda: served_certificate(address, context) == der(renewed[1]))
        for bad in [
            {"tls.crt": good["tls.crt"][:300]},
            {"tls.key": renewed[0].key.read_text()},
            {"ca.crt": ""},
            pki.ca.issue("broker", days=-1).secret(pki.ca.pem),
        ]:
            mount_secret(secret, {**good, **bad})
            eventually(lambda: scrape(secured)[failed] == "1")
            assert served_certificate(address, context) == der(renewed[1])
            mount_secret(secret, good)
            eventually(lambda: scrape(secured)[failed] == "0")
        assert established.call("ApiVersions", version=0)["ErrorCode"] == 0
        expires = ssl.cert_time_to_seconds(openssl("x509", "-in", renewed[1].certificate, "-noout", "-enddate")[9:-1])
    series = 'ottla_tls_certificate_expiration_timestamp_seconds{listener="SECRET",store="keystore"'
    assert [int(value) for key, value in scrape(secured).items() if key.startswith(series)] == [expires]
    assert any(key.startswith("ottla_tls_certificate_not_before_timestamp_seconds{") for key in scrape(secured))
    await_log(secured, "cannot reload", "does not belong to the certificate")


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def test_a_session_is_not_resumed_after_its_ca_was_removed(secured, pki, version):
    host, port = secured.at["SECRET"].split(":")
    context = pki.ca.context(pki.other.issue("visitor"))
    context.maximum_version = version

    def connect(session):
        with Wire(secured.at["SECRET"]) as wire:
            wire.socket = context.wrap_socket(wire.socket, server_hostname=host, session=session)
            wire.call("ApiVersions", version=0)
            assert not wire.socket.session_reused
            return wire.socket.session

    mount_secret(pki.folder / "secret", pki.server.secret(pki.ca.pem + pki.other.pem))
    eventually(lambda: is_served(f"{host}:{port}", context))
    session = connect(connect(None))
    mount_secret(pki.folder / "secret", pki.server.secret(pki.ca.pem))
    eventually(lambda: not is_served(f"{host}:{port}", context))
    with pytest.raises((ssl.SSLError, ConnectionError)):
        connect(session)


def test_tls_settings_are_not_dynamic(secured):
    with secured.wire() as wire:
        for key in ("ssl.keystore.password", "listener.name.ssl.ssl.keystore.password"):
            answer = alter_config(wire, BROKER, "1", {key: PASSWORD})
            assert error_name(answer["ErrorCode"]) == "INVALID_REQUEST"
            assert "reloaded automatically" in answer["ErrorMessage"]


def test_an_unusable_configuration_stops_the_start(pki, tmp_path):
    (tmp_path / "store.jks").write_bytes(bytes.fromhex("feedfeed0000000200000000"))
    shutil.copy(pki.server.pkcs12(PASSWORD), tmp_path / "store.p12")
    pem = f"ssl.keystore.location={pki.server.keystore}"
    for settings, error in [
        ([], "needs a certificate"),
        (["ssl.keystore.location=store.jks"], "the JKS store is malformed"),
        (["ssl.keystore.location=store.p12", "ssl.keystore.password=hunter2"], "password of the PKCS12 store is wrong"),
        (["ssl.keystore.key=hunter2", "ssl.keystore.certificate.chain=x"], "ssl.keystore.key=[hidden]"),
        ([pem, "ssl.client.auth=required"], "ssl.truststore.location"),
        ([pem, "ssl.enabled.protocols=TLSv1.1"], "must include TLSv1.2 or TLSv1.3"),
        ([pem, "ssl.cipher.suites=TLS_RSA_WITH_RC4_128_MD5"], "TLS_AES_256_GCM_SHA384"),
        ([pem, "ssl.principal.mapping.rules=RULE:(?=a).*/x/"], "look-around"),
        ([pem, "principal.builder.class=com.example.Builder"], "Java classes cannot be loaded"),
        ([pem, f"ssl.truststore.location={pki.other.certificate}", "controller.quorum.voters=1@127.0.0.1:1"],
         "other brokers would reject"),
    ]:
        flags = [word for setting in settings for word in ("--set", setting)]
        command = [os.environ["OTTLA_BIN"], "broker", "--listen", "SSL://127.0.0.1:0", "--http", "none", *flags]
        done = complete(command, timeout=60, cwd=tmp_path, env=brokers.clean_environment())
        assert done.returncode == 1 and error in done.stderr and "hunter2" not in done.stderr, done.stderr
