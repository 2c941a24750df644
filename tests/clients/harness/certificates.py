"""Certificate authorities, certificates and key stores for tests, made with `openssl`."""

import copy
import itertools
import os
import shutil
import ssl
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

LOCAL_NAMES = ("DNS:localhost", "IP:127.0.0.1")
KEY_OPTIONS = {"ec": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"], "rsa": ["rsa:2048"]}
_serials = itertools.count(1)


def openssl(*arguments) -> str:
    done = subprocess.run(["openssl", *map(str, arguments)], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


@dataclass(frozen=True)
class Certificate:
    """The PEM files of a certificate. `keystore` holds the key followed by the certificate."""

    certificate: Path
    key: Path
    keystore: Path

    def pkcs12(self, password: str, *options) -> Path:
        path = self.keystore.with_suffix(".p12")
        openssl("pkcs12", "-export", "-in", self.certificate, "-inkey", self.key, "-out", path,
                "-passout", f"pass:{password}", *options)
        return path

    def secret(self, trusted: str) -> dict[str, str]:
        """The files of a Kubernetes TLS Secret, for `mount_secret`."""
        return {"tls.crt": self.certificate.read_text(), "tls.key": self.key.read_text(), "ca.crt": trusted}


class Authority:
    """A self-signed CA in `directory`, created unless it exists. `certificate` is the path to trust."""

    def __init__(self, directory: Path, name: str = "test-ca"):
        self.directory = Path(directory) / name
        self.certificate, self.key = self.directory / "ca.crt", self.directory / "ca.key"
        if self.certificate.exists():
            return
        self.directory.mkdir(parents=True)
        openssl("req", "-x509", "-newkey", *KEY_OPTIONS["ec"], "-nodes", "-keyout", self.key, "-out",
                self.certificate, "-subj", f"/CN={name}", "-days", 365, "-addext", "keyUsage=keyCertSign")

    @property
    def pem(self) -> str:
        return self.certificate.read_text()

    def issue(self, subject: str, names=LOCAL_NAMES, days=30, key_type="ec", version=3) -> Certificate:
        """Issues a certificate for servers and clients.

        `subject` is a common name, or a whole name such as `/O=Example/CN=alice`. `days=-1` makes an
        expired certificate. Version 1 has no extensions, and therefore no `names`.
        """
        serial = next(_serials)
        certificate, key, keystore, request, config, index = (
            self.directory / f"{serial}.{suffix}" for suffix in ("crt", "key", "pem", "csr", "cnf", "index"))
        openssl("req", "-newkey", *KEY_OPTIONS[key_type], "-nodes", "-keyout", key, "-out", request, "-utf8",
                "-subj", subject if subject.startswith("/") else f"/CN={subject}")
        index.touch()
        config.write_text(
            f"[signing]\ndatabase={index}\nrand_serial=yes\npolicy=any\n[any]\n[leaf]\nextendedKeyUsage=serverAuth,clientAuth\n"
            + (f"subjectAltName={','.join(names)}\n" if names else ""))
        # The certificate is backdated for brokers whose clock the chaos tests turn back.
        start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + 86_400 * day)) for day in (-2, days))
        openssl("ca", "-batch", "-notext", "-preserveDN", "-md", "sha256", "-config", config,
                "-name", "signing", "-cert", self.certificate, "-keyfile", self.key, "-outdir", self.directory,
                "-startdate", start, "-enddate", end, "-in", request, "-out", certificate,
                *(["-extensions", "leaf"] if version == 3 else []))
        keystore.write_text(key.read_text() + certificate.read_text())
        return Certificate(certificate, key, keystore)

    def intermediate(self, name: str) -> "Authority":
        issuing = Authority(self.directory, name)
        signed = openssl("req", "-x509", "-key", issuing.key, "-CA", self.certificate, "-CAkey", self.key,
                         "-subj", f"/CN={name}", "-addext", "keyUsage=keyCertSign")
        issuing.certificate.write_text(signed)
        return issuing

    def certify(self, other: "Authority", days=30, extension="") -> "Authority":
        """The name and the key of `other`, with a further certificate from this CA."""
        twin = copy.copy(other)
        twin.certificate, request, extensions = (other.directory / f"{next(_serials)}.{end}" for end in ("crt", "csr", "cnf"))
        # Python demands the key usage of a CA. OpenSSL takes the last line of each name.
        extensions.write_text(f"basicConstraints=critical,CA:true\nkeyUsage=keyCertSign,cRLSign\n{extension}\n")
        openssl("x509", "-x509toreq", "-in", other.certificate, "-key", other.key, "-out", request)
        openssl("x509", "-req", "-in", request, "-CA", self.certificate, "-CAkey", self.key, "-extfile", extensions,
                "-days", days, "-out", twin.certificate)
        return twin

    def revocation_list(
        self, *revoked: "Certificate | Authority", issued_days=0.0, days=2.0, number=None, base=None
    ) -> str:
        """A list in PEM format. Both times are in days from now. With the number of its `base`, it is a delta list."""
        config, index, counter = (self.directory / f"{next(_serials)}.{suffix}" for suffix in ("cnf", "index", "number"))
        index.touch()
        settings = f"[signing]\ndatabase={index}\ndefault_md=sha256\nunique_subject=no\n"
        if number:
            counter.write_text(f"{number:02X}\n")
            settings += f"crlnumber={counter}\n"
        if base:
            settings += f"crl_extensions=delta\n[delta]\n2.5.29.27=critical,ASN1:INTEGER:{base}\n"
        config.write_text(settings)
        command = ["ca", "-config", config, "-name", "signing", "-cert", self.certificate, "-keyfile", self.key]
        for item in revoked:
            openssl(*command, "-revoke", item.certificate)
        start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + 86_400 * day)) for day in (issued_days, days))
        return openssl(*command, "-gencrl", "-crl_lastupdate", start, "-crl_nextupdate", end)

    def broker_settings(self, own: Certificate, client_auth: str = "none") -> dict[str, str]:
        return {**self._stores(own), "ssl.client.auth": client_auth}

    def java_properties(self, own: Certificate | None = None) -> dict[str, str]:
        """Properties for Kafka's tools and for `ottla --command-config`."""
        return {"security.protocol": "SSL", **self._stores(own)}

    def write_properties(self, path: Path, own: Certificate | None = None) -> Path:
        path.write_text("".join(f"{key}={value}\n" for key, value in self.java_properties(own).items()))
        return path

    def librdkafka_settings(self, own: Certificate | None = None) -> dict[str, str]:
        identity = {"ssl.certificate.location": str(own.certificate), "ssl.key.location": str(own.key)} if own else {}
        return {"security.protocol": "SSL", "ssl.ca.location": str(self.certificate), **identity}

    def context(self, own: Certificate | None = None) -> ssl.SSLContext:
        """A client context for `Wire`."""
        context = ssl.create_default_context(cafile=self.certificate)
        if own:
            context.load_cert_chain(own.keystore)
        return context

    def _stores(self, own: Certificate | None) -> dict[str, str]:
        keystore = {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(own.keystore)} if own else {}
        return {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.certificate), **keystore}


def mount_secret(directory: Path, files: dict[str, str]):
    """Creates or updates a Secret volume as the kubelet does, by swapping the `..data` link."""
    data, version = directory / "..data", directory / f"..{next(_serials)}"
    previous = data.resolve() if data.exists() else None
    version.mkdir(parents=True)
    for name, content in files.items():
        (version / name).write_text(content)
    (directory / "..data_tmp").symlink_to(version.name)
    os.replace(directory / "..data_tmp", data)
    for name in files:
        if not (directory / name).is_symlink():
            (directory / name).symlink_to(f"..data/{name}")
    if previous:
        shutil.rmtree(previous)
