"""The chains of client certificates that a listener admits, and its words for the others."""

import ssl
from dataclasses import dataclass, replace

import pytest

from harness.certificates import Authority, openssl
from harness.logins import Gate, serves
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("reads Ottla's audit log")

IS_CA = "basicConstraints=critical,CA:TRUE"
PSS = "-sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:"


@dataclass(frozen=True)
class Link:
    """A certificate, which the previous one in its chain signs with the options in `signing`."""

    extensions: str = "basicConstraints=CA:FALSE"
    key: str = "P-256"
    signing: str = "-sha256"
    subject: str = "/O=Example"
    days: int = 30


def constrained(constraint):
    return Link(f"{IS_CA}\nnameConstraints=critical,{constraint}\n[example]\nO=example")


CA, LEAF = Link(IS_CA), Link()
RSA_CA = replace(CA, key="rsa:2048")
BY_DNS, BY_ADDRESS = constrained("permitted;DNS:example.com"), constrained("permitted;IP:10.0.0.0/255.0.0.0")


def named(name):
    return Link(f"subjectAltName={name}")


# The first certificate of each chain is trusted, and the client sends the others.
ADMITTED = {
    "leaf-is-ca": [CA, CA],
    "sha512": [CA, Link(signing="-sha512")],
    "p521": [replace(CA, key="P-521"), Link(key="P-521", signing="-sha512")],
    "ed25519": [replace(CA, key="ed25519"), Link(key="ed25519", signing="")],
    "pss": [RSA_CA, Link(signing=PSS + "digest")],
    "root-with-sha1": [replace(CA, signing="-sha1"), LEAF],
    "version1": [Link(""), CA, Link("")],
    "policies": [CA, Link("certificatePolicies=critical,1.2.3.4")],
    "any-usage": [CA, Link("extendedKeyUsage=anyExtendedKeyUsage")],
    "path-length": [CA, Link(f"{IS_CA},pathlen:0"), CA],
    "in-directory": [CA, constrained("permitted;dirName:example"), LEAF],
    "in-domain": [CA, BY_DNS, named("DNS:a.example.com")],
    "in-network": [CA, BY_ADDRESS, named("IP:10.1.2.3")],
}
REFUSED = {
    "sha1": ([RSA_CA, Link(signing="-sha1")], "SHA-1"),
    "rsa1024": ([replace(CA, key="rsa:1024"), LEAF], "2048"),
    "long-salt": ([RSA_CA, Link(signing=PSS + "max")], "salt"),
    "expired": ([CA, replace(CA, days=-1)], "expired"),
    "expired-issuer": ([CA, replace(CA, days=-1), LEAF], "expired"),
    "issuer-is-leaf": ([CA, LEAF, LEAF], "not a CA"),
    "issuer-is-version1": ([CA, Link(""), LEAF], "not a CA"),
    "issuer-is-trusted-leaf": ([LEAF, LEAF], "not a CA"),
    "issuer-may-not-sign": ([CA, Link(f"{IS_CA}\nkeyUsage=digitalSignature"), LEAF], "keyCertSign"),
    "leaf-may-not-sign": ([CA, Link(f"{IS_CA}\nkeyUsage=keyCertSign")], "digitalSignature"),
    "only-encrypts": ([CA, Link("keyUsage=keyEncipherment")], "digitalSignature"),
    "server-only": ([CA, Link("extendedKeyUsage=serverAuth")], "clientAuth"),
    "issuer-for-servers": ([CA, Link(f"{IS_CA}\nextendedKeyUsage=serverAuth"), LEAF], "clientAuth"),
    "unknown-extension": ([CA, Link("1.2.3.4=critical,ASN1:NULL")], "critical extension 1.2.3.4"),
    "beyond-path-length": ([CA, Link(f"{IS_CA},pathlen:0"), CA, LEAF], "path length"),
    "too-long": ([CA] * 10, "too long"),
    "other-directory": ([CA, constrained("permitted;dirName:example"), Link(subject="/O=Other")], "name constraints"),
    "excluded-directory": ([constrained("excluded;dirName:example"), LEAF], "name constraints"),
    "other-domain": ([CA, BY_DNS, named("DNS:badexample.com")], "name constraints"),
    "wildcard": ([CA, constrained("excluded;DNS:a.example.com"), named("DNS:*.example.com")], "name constraints"),
    "other-network": ([CA, BY_ADDRESS, named("IP:11.1.2.3")], "name constraints"),
    "email": ([CA, constrained("excluded;email:example.com"), named("email:a@example.com")], "name constraints"),
}


def issue(folder, name, links):
    """Returns the trusted certificate, and a client's context."""
    certificates, issuer = [], None
    for depth, link in enumerate(links):
        key, request, config, certificate = (folder / f"{depth}.{suffix}" for suffix in ("key", "csr", "cnf", "crt"))
        kind = ["ec", "-pkeyopt", f"ec_paramgen_curve:{link.key}"] if link.key.startswith("P-") else [link.key]
        openssl(
            "req",
            "-newkey",
            *kind,
            "-nodes",
            "-keyout",
            key,
            "-out",
            request,
            "-subj",
            f"{link.subject}/CN={name}-{depth}",
        )
        config.write_text(link.extensions)
        options = [*(issuer or ["-key", key]), *link.signing.split(), *["-extfile", config] * bool(link.extensions)]
        openssl("x509", "-req", "-in", request, "-out", certificate, "-days", link.days, *options)
        certificates.insert(0, certificate.read_text())
        issuer = ["-CA", certificate, "-CAkey", key]
    (folder / "client.pem").write_text(key.read_text() + "".join(certificates[:-1]))
    context = Authority(folder).context()
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(folder / "client.pem")
    return certificates[-1], context


def trusting(folder, certificates):
    ca = Authority(folder)
    (folder / "trusted.pem").write_text(certificates)
    settings = ca.broker_settings(ca.issue("broker"), "required") | {"ssl.truststore.location": folder / "trusted.pem"}
    return Gate(settings, {"SSL": "SSL"})


def outcomes(broker, context):
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        context.maximum_version = version
        yield serves(broker.addresses["SSL"], context)


def assert_refused(broker, context, *words):
    assert not any(outcomes(broker, context))
    eventually(lambda: len(broker.audit("failed")) == 2)
    for word in words:
        assert word in str(list(broker.audit("failed")[-1].values()))


@pytest.mark.parametrize("kind", ADMITTED)
def test_a_chain_is_admitted(tmp_path, kind):
    trusted, context = issue(tmp_path, kind, ADMITTED[kind])
    with trusting(tmp_path, trusted) as broker:
        assert all(outcomes(broker, context)), broker.audit("")


@pytest.mark.parametrize("kind", REFUSED)
def test_a_refusal_names_the_certificate_and_the_cause(tmp_path, kind):
    links, cause = REFUSED[kind]
    trusted, context = issue(tmp_path, "link", links)
    with trusting(tmp_path, trusted) as broker:
        assert_refused(broker, context, "CN=link-", cause)


@pytest.mark.parametrize("links", [[CA, LEAF], [CA, CA], [CA, CA, Link("")]])
def test_a_ca_with_the_name_of_a_trusted_one_is_not_trusted(tmp_path, links):
    with trusting(tmp_path, issue(tmp_path, "link", links)[0]) as broker:
        assert_refused(broker, issue(tmp_path, "link", links)[1], "was not signed by the key of 'CN=link-0")


def test_the_subjects_of_a_trust_store_may_exceed_a_handshake_message(tmp_path):
    others = [issue(tmp_path, str(n), [replace(CA, subject=f"/OU={'x' * 60}" * 200), LEAF])[0] for n in range(6)]
    trusted, context = issue(tmp_path, "link", [CA, LEAF])
    with trusting(tmp_path, "".join(others) + trusted) as broker:
        assert all(outcomes(broker, context))
