"""Key stores and trust stores as Java and OpenSSL write them."""

import ssl

import pytest

from harness.certificates import Authority, openssl
from harness.logins import Gate, serves
from harness.tools import run
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Ottla detects the format of a store")

STORE, KEY = "store-secret", "key-secret"
# Writes an EC key without its public part, as keytool does, and with a password of its own.
CONVERT = """
import java.io.*;
import java.security.*;
import java.security.interfaces.ECPrivateKey;
import java.security.spec.ECPrivateKeySpec;

class Convert {
    public static void main(String[] args) throws Exception {
        char[] password = args[1].toCharArray();
        var source = KeyStore.getInstance(new File(args[0]), password);
        var key = (ECPrivateKey) source.getKey("own", password);
        var bare = KeyFactory.getInstance("EC").generatePrivate(new ECPrivateKeySpec(key.getS(), key.getParams()));
        for (String type : new String[] {"JKS", "PKCS12", "JCEKS"}) {
            var store = KeyStore.getInstance(type);
            store.load(null, null);
            store.setKeyEntry("own", bare, args[2].toCharArray(), source.getCertificateChain("own"));
            store.setCertificateEntry("ca", source.getCertificateChain("own")[1]);
            store.store(new FileOutputStream(new File(args[3], type)), password);
        }
    }
}
"""


def as_ber(der):
    """Gives constructed values an indefinite length, and splits octet strings, as Bouncy Castle does."""
    if not der:
        return b""
    start = 2 + (der[1] - 0x80 if der[1] > 0x80 else 0)
    end = start + int.from_bytes(der[2:start] or der[1:2], "big")
    content, value = der[start:end], der[:end]
    if der[0] & 0x20:
        value = bytes([der[0], 0x80]) + as_ber(content) + bytes(2)
    elif der[0] == 4:
        pieces = (content[at : at + 100] for at in range(0, len(content), 100))
        value = b"\x24\x80" + b"".join(bytes([4, len(piece)]) + piece for piece in pieces) + bytes(2)
    return value + as_ber(der[end:])


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    """The CA's directory has a store of each format, which serves as key store and as trust store."""
    ca = Authority(tmp_path_factory.mktemp("stores"))
    folder, own = ca.directory, ca.issue("broker")
    (folder / "Convert.java").write_text(CONVERT)
    source = own.pkcs12(STORE, "-name", "own", "-certfile", ca.certificate)
    run(["java", "-XX:TieredStopAtLevel=1", folder / "Convert.java", source, STORE, KEY, folder])
    (folder / "BER").write_bytes(as_ber((folder / "PKCS12").read_bytes()))
    key = openssl("pkcs8", "-topk8", "-v2", "des3", "-in", own.key, "-passout", f"pass:{KEY}")
    trusted = openssl("x509", "-in", ca.certificate, "-addtrust", "clientAuth")
    (folder / "PEM").write_text(key + own.certificate.read_text() + trusted)
    return ca


def using(store, password=STORE, key_password=KEY, client_auth="required"):
    settings = {"ssl.key.password": key_password, "ssl.client.auth": client_auth}
    for kind in ("keystore", "truststore"):
        settings |= {f"ssl.{kind}.location": store, f"ssl.{kind}.password": password}
    return Gate(settings, {"SSL": "SSL"})


@pytest.mark.parametrize("kind", ["JKS", "PKCS12", "BER", "PEM"])
def test_a_store_is_used(ca, kind):
    with using(ca.directory / kind) as broker:
        assert serves(broker.addresses["SSL"], ca.context(ca.issue("alice")))
    assert "ssl.key.password" in using(ca.directory / kind, key_password="wrong").refusal()


@pytest.mark.parametrize("kind", ["JKS", "PKCS12", "BER"])
def test_a_wrong_password_and_damage_are_refused(ca, kind, tmp_path):
    assert "store is wrong" in using(ca.directory / kind, password="wrong").refusal()
    content = (ca.directory / kind).read_bytes()
    for damaged in (content[:-40], content.replace(b"own", b"owl").replace(b"\0w\0n", b"\0w\0l")):
        (tmp_path / kind).write_bytes(damaged)
        assert "ssl.keystore.location" in using(tmp_path / kind).refusal()


def test_the_last_ca_can_be_removed_from_a_store(ca, tmp_path):
    store = tmp_path / "trusted.jks"
    keytool = ["keytool", "-J-XX:TieredStopAtLevel=1", "-keystore", store, "-storetype", "JKS", "-storepass", STORE]
    run([*keytool, "-importcert", "-noprompt", "-alias", "ca", "-file", ca.certificate])
    alice = ca.context(ca.issue("alice"))
    with using(ca.directory / "PEM").set("file", "ssl.truststore.location", store) as broker:
        assert serves(broker.addresses["SSL"], alice)
        run([*keytool, "-delete", "-alias", "ca"])
        eventually(lambda: not serves(broker.addresses["SSL"], alice))


def test_jceks_is_refused_with_the_command_that_converts_it(ca):
    assert "keytool -importkeystore" in using(ca.directory / "JCEKS").refusal()


@pytest.mark.parametrize("curve", ["secp256r1", "secp384r1", "secp521r1"])
def test_an_ec_key_from_keytool_is_used(tmp_path, curve):
    store = tmp_path / "store.p12"
    options = ["-keyalg", "EC", "-groupname", curve, "-dname", "CN=broker", "-ext", "san=ip:127.0.0.1"]
    run(["keytool", "-J-XX:TieredStopAtLevel=1", "-genkeypair", "-keystore", store, "-storepass", STORE, *options])
    certificate = openssl("pkcs12", "-in", store, "-nokeys", "-passin", f"pass:{STORE}")
    with using(store, key_password="", client_auth="none") as broker:
        assert serves(broker.addresses["SSL"], ssl.create_default_context(cadata=certificate))


def test_a_store_that_cannot_work_is_refused_with_its_cause(ca, tmp_path):
    own = ca.issue("broker")
    assert "RC4" in using(own.pkcs12(STORE, "-legacy", "-keypbe", "PBE-SHA1-RC4-128")).refusal()
    (tmp_path / "reversed").write_text(ca.pem + own.keystore.read_text())
    assert "'CN=test-ca', which comes first" in using(tmp_path / "reversed").refusal()
    for_rsa = using(ca.directory / "PEM").set("file", "ssl.cipher.suites", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")
    assert "no suite for the type" in for_rsa.refusal()
