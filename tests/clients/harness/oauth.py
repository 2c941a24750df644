"""An OAuth identity provider: RSA keys, signed tokens and a JWKS endpoint."""

import base64
import http.server
import json
import ssl
import subprocess
import threading
import time
from pathlib import Path

from .certificates import Certificate, openssl

CLAIM_SETTINGS = {"sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "test-idp"}
VALIDATOR = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"


def encode(data: bytes | dict) -> str:
    data = json.dumps(data).encode() if isinstance(data, dict) else data
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class SigningKey:
    def __init__(self, directory: Path, key_id: str):
        self.key_id, self.path = key_id, Path(directory) / f"{key_id}.key"
        openssl("genrsa", "-out", self.path, 2048)
        modulus = bytes.fromhex(openssl("rsa", "-in", self.path, "-noout", "-modulus").strip().split("=")[1])
        self.jwk = {"kty": "RSA", "kid": key_id, "use": "sig", "n": encode(modulus), "e": "AQAB"}

    def token(self, header=None, sign=None, **claims) -> str:
        """A valid token for alice. A claim set to None is left out, and `sign` replaces the signing."""
        now = int(time.time())
        claims = {"sub": "alice", "aud": "kafka", "iss": "test-idp", "scope": "all", "iat": now, "exp": now + 3600,
                  **claims}
        header = {"alg": "RS256", "kid": self.key_id, **(header or {})}
        signed = f"{encode(header)}.{encode({key: value for key, value in claims.items() if value is not None})}"
        return f"{signed}.{encode(sign(signed.encode()) if sign else self._sign(signed.encode(), header['alg']))}"

    def _sign(self, data: bytes, algorithm: str) -> bytes:
        pss = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"] * (algorithm[0] == "P")
        command = ["openssl", "dgst", f"-sha{algorithm[2:]}", "-sign", self.path, *pss]
        return subprocess.run(command, input=data, capture_output=True, check=True).stdout


def key_set(*keys: SigningKey) -> str:
    return json.dumps({"keys": [key.jwk for key in keys]})


class JwksEndpoint(http.server.ThreadingHTTPServer):
    """Serves `keys` over HTTPS and counts the `requests`. Without keys, it responds with `status_without_keys`."""

    status_without_keys = 503

    def __init__(self, own: Certificate, keys: list[SigningKey]):
        super().__init__(("127.0.0.1", 0), _Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(own.keystore)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.keys, self.requests, self.url = keys, 0, f"https://127.0.0.1:{self.server_port}/jwks"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests += 1
        body = key_set(*self.server.keys).encode()
        self.send_response(200 if self.server.keys else self.server.status_without_keys)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
