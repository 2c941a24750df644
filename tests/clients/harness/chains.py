"""Random certificate chains. They have none of the differences from Java that docs/security/tls.md lists."""

import itertools
from dataclasses import dataclass
from pathlib import Path

from .certificates import openssl

IS_CA = "basicConstraints=critical,CA:TRUE"
SECTIONS = "[shop]\nO=shop\n[noticed]\npolicyIdentifier=1.2.3.1\nCPS.1=http://shop.test\n"
SUBTREES = [
    "DNS:shop.test",
    "IP:10.0.0.0/255.0.0.0",
    "email:shop.test",
    "email:.shop.test",
    "URI:.shop.test",
    "dirName:shop",
]
NAMES = [
    "DNS:a.shop.test",
    "DNS:SHOP.test",
    "DNS:myshop.test",
    "IP:10.1.2.3",
    "IP:11.1.2.3",
    "email:a@shop.test",
    "email:a@eu.shop.test",
    "URI:spiffe://eu.shop.test/app",
    "URI:https://a.bank.test:8443/a.shop.test",
]
POLICIES = ["1.2.3.1", "1.2.3.2", "critical,1.2.3.1,1.2.3.2", "2.5.29.32.0", "@noticed", "critical,@noticed"]
# Each extension has the chance that a certificate has it, and its values.
OF_ROOT = {
    "basicConstraints": (0.95, ["CA:TRUE"] * 12 + ["CA:TRUE,pathlen:0"] * 3 + ["CA:FALSE"]),
    "keyUsage": (0.3, ["keyCertSign,cRLSign"] * 4 + ["digitalSignature"]),
    "extendedKeyUsage": (0.1, ["codeSigning"]),
    "1.2.3.4": (0.1, ["critical,ASN1:NULL"]),
}
OF_INTERMEDIATE = {
    "basicConstraints": (0.97, ["CA:TRUE"] * 20 + ["CA:TRUE,pathlen:0", "CA:TRUE,pathlen:1"] * 3 + ["CA:FALSE"]),
    "keyUsage": (0.3, ["critical,keyCertSign"] * 6 + ["digitalSignature"]),
    "extendedKeyUsage": (0.2, ["serverAuth,clientAuth", "critical,anyExtendedKeyUsage"]),
    "nameConstraints": (0.4, [f"critical,{kind};{tree}" for kind in ("permitted", "excluded") for tree in SUBTREES]),
    "certificatePolicies": (0.6, POLICIES),
    "policyConstraints": (
        0.25,
        ["requireExplicitPolicy:0", "critical,requireExplicitPolicy:2", "inhibitPolicyMapping:0"],
    ),
    "policyMappings": (0.15, ["critical,1.2.3.1:1.2.3.2"]),
    "inhibitAnyPolicy": (0.1, ["critical,0", "1"]),
}
OF_LEAF = {
    "basicConstraints": (0.5, ["CA:FALSE", "CA:TRUE"]),
    "keyUsage": (0.3, ["critical,digitalSignature", "digitalSignature,keyAgreement", "keyEncipherment"]),
    "extendedKeyUsage": (0.3, ["serverAuth", "clientAuth", "critical,serverAuth,clientAuth", "anyExtendedKeyUsage"]),
    "nsCertType": (0.15, ["client", "server", "client,server", "critical,client,server"]),
    "certificatePolicies": (0.6, POLICIES),
    "1.2.3.4": (0.1, ["ASN1:NULL", "critical,ASN1:NULL"]),
}


@dataclass(frozen=True)
class Issued:
    path: Path
    key: Path
    subject: str
    extensions: str
    serial: int


class Workshop:
    """Issues certificates in `folder`. They share a few keys, because generating one takes longer than signing."""

    def __init__(self, folder, dice):
        self.folder = folder
        self.dice = dice
        self.serials = itertools.count(1)
        self.requests = {}
        self.keys = [folder / f"{number}.key" for number in range(6)]
        kinds = [("EC", "ec_paramgen_curve:P-256")] * 4 + [("EC", "ec_paramgen_curve:P-384"), ("RSA", "bits:2048")]
        for key, (algorithm, option) in zip(self.keys, kinds, strict=True):
            openssl("genpkey", "-algorithm", algorithm, "-pkeyopt", option, "-out", key)

    def write(self, *paths):
        """Joins files in a new one."""
        joined = self.folder / f"{next(self.serials)}.pem"
        joined.write_text("".join(path.read_text() for path in paths))
        return joined

    def issue(self, subject, key, extensions, issuer=None, days=30):
        """Without extensions, the certificate has version 1."""
        serial = next(self.serials)
        path, config, request = (self.folder / f"{serial}.{suffix}" for suffix in ("crt", "cnf", "csr"))
        mask = self.dice.choice(["nombstr", "utf8only"])
        config.write_text(f"{extensions}\n{SECTIONS}[req]\nstring_mask={mask}\ndistinguished_name=shop\n")
        request = self.requests.setdefault((subject, key, mask), request)
        if not request.exists():
            openssl("req", "-new", "-config", config, "-key", key, "-subj", subject, "-out", request)
        options = ["-CA", issuer.path, "-CAkey", issuer.key] if issuer else ["-key", key]
        options += ["-extfile", config] if extensions else []
        openssl("x509", "-req", "-in", request, "-out", path, "-days", days, "-set_serial", serial, *options)
        return Issued(path, key, subject, extensions, serial)

    def extensions(self, table):
        chosen = ((name, values) for name, (chance, values) in table.items() if self.dice.random() < chance)
        return "".join(f"{name}={self.dice.choice(values)}\n" for name, values in chosen)

    def days(self):
        return -1 if self.dice.random() < 0.04 else 30

    def client_chain(self):
        """Returns the trusted certificate, and those that the client sends, leaf first."""
        dice = self.dice
        keys = dice.sample(self.keys, len(self.keys))
        root = self.issue(f"/O=Shop/CN=Root {next(self.serials)}", keys.pop(), self.extensions(OF_ROOT))
        chain = [root]
        table = dict(OF_INTERMEDIATE)
        for depth in range(dice.choice([0, 1, 1, 2, 3])):
            subject = f"/O=Shop/CN=Issuing CA {depth}"
            chain.insert(0, self.issue(subject, keys.pop(), self.extensions(table), chain[0], self.days()))
            # Java can throw an internal error when it merges the name constraints of two CAs.
            if "nameConstraints" in chain[0].extensions:
                del table["nameConstraints"]
        names = ",".join(dice.sample(NAMES, dice.choice([0, 1, 3])))
        extensions = self.extensions(OF_LEAF) + (f"subjectAltName={names}\n" if names else "")
        subject = dice.choice(
            ["/O=Shop/CN=app", "/O=SHOP/CN=a.shop.test", "/O=Bank/CN=Ann Lee/emailAddress=a@shop.test"]
        )
        chain.insert(0, self.issue(subject, keys.pop(), extensions, chain[0], self.days()))
        if dice.random() < 0.7:
            chain.pop()
        if len(chain) > 2 and dice.random() < 0.05:
            del chain[1]
        if dice.random() < 0.3:
            # Another tool has renewed the root, or another CA has its name.
            subject = root.subject.replace("Root ", dice.choice(["Root ", "ROOT  "]))
            root = self.issue(subject, dice.choice([root.key] * 4 + keys[:1]), root.extensions, days=self.days())
        return root, chain
