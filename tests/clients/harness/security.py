"""The security settings of a client, in the form of each client library."""

import json
import os
from dataclasses import asdict, dataclass
from pathlib import Path

from .sasl import jaas

_LOGIN_HANDLER = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"


@dataclass(frozen=True)
class Profile:
    """Paths of PEM files, and a SASL login. The password of OAUTHBEARER is the token."""

    ca: str = ""
    certificate: str = ""
    key: str = ""
    mechanism: str = ""
    user: str = ""
    password: str = ""

    @property
    def protocol(self) -> str:
        return ("SASL_" if self.mechanism else "") + ("SSL" if self.ca else "PLAINTEXT")

    def librdkafka(self) -> dict:
        settings = {"security.protocol": self.protocol, "ssl.ca.location": self.ca, "ssl.key.location": self.key,
                    "ssl.certificate.location": self.certificate, "sasl.mechanism": self.mechanism}
        if self.mechanism == "OAUTHBEARER":
            settings["oauth_cb"] = lambda _: (self.password, 2**32)
        else:
            settings |= {"sasl.username": self.user, "sasl.password": self.password}
        return {key: value for key, value in settings.items() if value}

    def kafka_python(self) -> dict:
        from kafka.net.sasl.oauth import AbstractTokenProvider

        provider = type("Provider", (AbstractTokenProvider,), {"token": lambda _: self.password})()
        settings = {"security_protocol": self.protocol, "ssl_cafile": self.ca, "ssl_certfile": self.certificate,
                    "ssl_keyfile": self.key, "sasl_mechanism": self.mechanism, "sasl_plain_username": self.user,
                    "sasl_plain_password": self.password, "sasl_oauth_token_provider": provider}
        return {key: value for key, value in settings.items() if value}

    def write_properties(self, path: Path, more=None) -> Path:
        """Writes a file for Java clients and `ottla --command-config`, and the files that it names."""
        settings = {"security.protocol": self.protocol, **(more or {})}
        if self.ca:
            settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca}
        if self.certificate:
            path.with_suffix(".pem").write_text(Path(self.key).read_text() + Path(self.certificate).read_text())
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": path.with_suffix(".pem")}
        if self.mechanism == "OAUTHBEARER":
            path.with_suffix(".jwt").write_text(self.password)
            settings |= {"sasl.mechanism": self.mechanism, "sasl.jaas.config": jaas(self.mechanism),
                         "sasl.login.callback.handler.class": _LOGIN_HANDLER,
                         "sasl.oauthbearer.token.endpoint.url": path.with_suffix(".jwt").as_uri()}
        elif self.mechanism:
            settings |= {"sasl.mechanism": self.mechanism,
                         "sasl.jaas.config": jaas(self.mechanism, username=self.user, password=self.password)}
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return path

    def to_json(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def of_suite(cls) -> "Profile":
        """The profile that all clients use by default; see `secure_suite`."""
        return cls(**json.loads(os.environ.get("TEST_CLIENT_PROFILE", "{}")))
