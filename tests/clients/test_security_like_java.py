"""Ottla and Kafka's Java code get the same random chains, host names and key stores, and must agree."""

import os
import random
import socket
import ssl

import pytest

from harness.brokers import Ottla, clean_environment
from harness.certificates import Authority, openssl
from harness.chains import IS_CA, OF_LEAF, Workshop
from harness.logins import Gate, serves
from harness.tools import complete, java_command

pytestmark = [pytest.mark.ottla_only("compares Ottla with Kafka's classes"), pytest.mark.timeout(900)]

PASSWORD = "store-secret"
HOSTS = ["node-0.brokers", "NODE-0.brokers.test", "node.brokers.test", "10.0.0.7"]
PATTERNS = ["*.brokers", "node*.brokers.test", "*-0.Brokers.test", "n*e*.brokers", "*.test", "*", "node-0.*", *HOSTS]


@pytest.fixture(params=[1, pytest.param(10, marks=pytest.mark.long)])
def scale(request):
    return request.param


@pytest.fixture
def workshop(tmp_path):
    return Workshop(tmp_path, random.Random(os.environ.get("OTTLA_TEST_SEED", "1")))


def ask_java(questions):
    script = "".join("\t".join(map(str, words)) + "\n" for words in questions)
    done = complete(java_command("TlsOracle", classes=os.environ["OTTLA_TEST_JAVA"]), script, timeout=600)
    assert done.returncode == 0, done.stderr
    return [line for line in done.stdout.splitlines() if line.startswith(("admitted", "refused"))]


def assert_agreement(cases, of_ottla, of_java):
    assert set(of_ottla) == {True, False}
    answers = zip(cases, of_ottla, of_java, strict=True)
    differences = [f"Java: {java}\n{case}" for case, ottla, java in answers if ottla != java.startswith("admitted")]
    assert not differences, "\n\n".join(differences)


def test_the_same_client_chains_are_admitted(workshop, scale):
    cases = [workshop.client_chain() for _ in range(60 * scale)]
    files = [workshop.write(*(link.path for link in chain)) for _, chain in cases]
    ca = Authority(workshop.folder)
    settings = ca.broker_settings(ca.issue("broker"), "required")
    settings["ssl.truststore.location"] = workshop.write(*(root.path for root, _ in cases))
    of_ottla = []
    with Gate(settings, {"SSL": "SSL"}) as broker:
        for (_, chain), file in zip(cases, files, strict=True):
            context = ca.context()
            context.load_cert_chain(file, chain[0].key)
            of_ottla.append(serves(broker.addresses["SSL"], context))
    questions = [("client", root.path, file) for (root, _), file in zip(cases, files, strict=True)]
    assert_agreement(cases, of_ottla, ask_java(questions))


def suits_other_brokers(store, trusted, host):
    config = store.with_suffix(".properties")
    config.write_text(
        f"log.dirs={store}.data\nlisteners=SSL://127.0.0.1:9093\nadvertised.listeners=SSL://{host}:9093\n"
        f"controller.quorum.voters=1@{host}:9093\nssl.keystore.location={store}\nssl.truststore.location={trusted}\n"
    )
    done = complete([Ottla.binary(), "config", "check", config], env=clean_environment())
    assert done.returncode == 0 or "other brokers would reject" in done.stdout + done.stderr, done
    return done.returncode == 0


def test_the_same_server_certificates_suit_a_host(workshop, scale):
    dice = workshop.dice
    root = workshop.issue("/CN=Root", workshop.keys[0], IS_CA)
    cases = []
    for _ in range(40 * scale):
        names = dice.sample(["IP:10.0.0.7", *(f"DNS:{pattern}" for pattern in PATTERNS)], dice.choice([0, 2, 6, 8]))
        extensions = workshop.extensions(OF_LEAF) + (f"subjectAltName={','.join(names)}" if names else "")
        subject = "".join(f"/CN={name}" for name in dice.sample(PATTERNS, dice.choice([1, 2])))
        leaf = workshop.issue(subject, dice.choice(workshop.keys[1:]), extensions, root)
        cases.append((workshop.write(leaf.key, leaf.path), dice.choice(HOSTS), leaf))
    of_ottla = [suits_other_brokers(store, root.path, host) for store, host, _ in cases]
    assert_agreement(cases, of_ottla, ask_java(("server", root.path, "PEM", store, host) for store, host, _ in cases))


def served(address, trusted, host):
    ip, port = address.split(":")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(trusted)
    with (
        socket.create_connection((ip, int(port)), 30) as plain,
        context.wrap_socket(plain, server_hostname=host) as tls,
    ):
        return f"admitted {int(tls.getpeercert()['serialNumber'], 16)}"


def test_the_same_key_and_chain_are_chosen_from_a_store(workshop, scale):
    dice = workshop.dice
    root = workshop.issue("/CN=Root", workshop.keys[5], IS_CA)
    namesakes = [workshop.issue("/CN=Issuing CA", key, IS_CA, root) for key in workshop.keys[3:5]]
    host = HOSTS[0]
    named = f"subjectAltName=DNS:{host}\n"
    unsuitable = [
        (named, -1),
        (named + "extendedKeyUsage=clientAuth", 30),
        (named + "keyUsage=keyAgreement", 30),
        ("subjectAltName=DNS:other.brokers", 30),
    ]

    def entry(extensions, days):
        issuer = dice.choice(namesakes)
        leaf = workshop.issue("/CN=kafka", dice.choice(workshop.keys[:3]), extensions, issuer, days)
        return leaf.key, leaf.path, issuer.path

    questions = []
    stores = {f"STORE{number}": workshop.folder / f"store-{number}" for number in range(min(6 * scale, 12))}
    for number, store in enumerate(stores.values()):
        kind = "JKS" if number % 3 == 0 else "PKCS12"
        if number % 3 == 2:
            key, leaf, _ = entry(named, 30)
            bundle = workshop.write(*(link.path for link in dice.sample([*namesakes, root], 3)))
            inputs = ["-inkey", key, "-in", leaf, "-certfile", bundle]
            openssl("pkcs12", "-export", *inputs, "-passout", f"pass:{PASSWORD}", "-out", store)
        else:
            kinds = dice.sample([(named, 30), *dice.sample(unsuitable, 3)], 4)
            questions.append(("pack", kind, store, *(workshop.write(*entry(*one)) for one in kinds)))
        questions.append(("server", root.path, kind, store, host))
    of_java = ask_java(questions)
    settings = {f"listener.name.{name.lower()}.ssl.keystore.location": store for name, store in stores.items()}
    with Gate(settings | {"ssl.keystore.password": PASSWORD}, dict.fromkeys(stores, "SSL")) as broker:
        assert [served(broker.addresses[name], root.path, host) for name in stores] == of_java
