"""SASL on a raw connection, SCRAM users, and the settings of brokers with several listeners."""

import base64
import hashlib
import hmac
import os
import struct
import urllib.request

UNSUPPORTED_SASL_MECHANISM, ILLEGAL_SASL_STATE, SASL_AUTHENTICATION_FAILED = 33, 34, 58
SCRAM = {"SCRAM-SHA-256": (1, "sha256"), "SCRAM-SHA-512": (2, "sha512")}
_MODULES = {"PLAIN": "plain.Plain", "SCRAM": "scram.Scram", "OAUTHBEARER": "oauthbearer.OAuthBearer"}


def jaas(mechanism: str, **options) -> str:
    module = f"org.apache.kafka.common.security.{_MODULES[mechanism.split('-')[0]]}LoginModule"
    return " ".join([module, "required", *(f'{key}="{value}"' for key, value in options.items())]) + ";"


def listener_settings(broker, protocols: dict[str, str], ports: list[int]) -> dict[str, str]:
    """Adds listeners to those of `broker`, and records their addresses in `broker.addresses`."""
    broker.addresses = {name: f"127.0.0.1:{port}" for name, port in zip(protocols, ports, strict=True)}
    added = ",".join(f"{name}://{address}" for name, address in broker.addresses.items())
    mapped = {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT", **protocols}
    return {
        **{key: f"{broker.properties()[key]},{added}" for key in ("listeners", "advertised.listeners")},
        "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in mapped.items()),
    }


def authentications(broker, **labels) -> int:
    """The sum of the series of `ottla_sasl_authentications_total` that have these labels."""
    lines = urllib.request.urlopen(f"{broker.http}/metrics").read().decode().splitlines()
    wanted = ["ottla_sasl_authentications_total{", *(f'{key}="{value}"' for key, value in labels.items())]
    return sum(int(line.split()[-1]) for line in lines if all(part in line for part in wanted))


def upsertion(user, password, mechanism="SCRAM-SHA-512", iterations=4096):
    number, digest = SCRAM[mechanism]
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac(digest, password.encode(), salt, iterations)
    return {"Name": user, "Mechanism": number, "Iterations": iterations, "Salt": salt, "SaltedPassword": salted}


def alter_users(wire, upsertions=(), deletions=()) -> dict[str, int]:
    """Returns the error code of each user."""
    answer = wire.call("AlterUserScramCredentials", Upsertions=list(upsertions), Deletions=list(deletions))
    return {item["User"]: item["ErrorCode"] for item in answer["Results"]}


def set_password(wire, user, password):
    for mechanism in SCRAM:
        assert alter_users(wire, [upsertion(user, password, mechanism)]) == {user: 0}


def tokens(mechanism, user, password):
    """A generator that yields the client's tokens and is sent the broker's."""
    if mechanism == "PLAIN":
        yield f"\0{user}\0{password}".encode()
    elif mechanism == "OAUTHBEARER":
        if (yield f"n,,\1auth=Bearer {password}\1\1".encode()):
            yield b"\1"
    else:
        yield from _scram_tokens(SCRAM[mechanism][1], user, password)


def _scram_tokens(digest, user, password):
    first = f"n={user},r={os.urandom(12).hex()}"
    challenge = (yield f"n,,{first}".encode()).decode()
    fields = dict(field.split("=", 1) for field in challenge.split(","))
    salted = hashlib.pbkdf2_hmac(digest, password.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
    client_key, last = hmac.digest(salted, b"Client Key", digest), f"c=biws,r={fields['r']}"
    signed = f"{first},{challenge},{last}".encode()
    signature = hmac.digest(hashlib.new(digest, client_key).digest(), signed, digest)
    answer = yield f"{last},p=".encode() + base64.b64encode(bytes(a ^ b for a, b in zip(client_key, signature)))
    assert answer == b"v=" + base64.b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest))


def handshake(wire, mechanism, version=1):
    return wire.call("SaslHandshake", version=version, Mechanism=mechanism)


def authenticate(wire, token: bytes, version=2):
    return wire.call("SaslAuthenticate", version=version, AuthBytes=token)


def log_in(wire, mechanism, user, password, version=2):
    """Performs an exchange and returns the last SaslAuthenticate response."""
    assert handshake(wire, mechanism)["ErrorCode"] == 0
    exchange, answer = tokens(mechanism, user, password), {"ErrorCode": 0, "AuthBytes": None}
    while answer["ErrorCode"] == 0 and (token := _next(exchange, answer["AuthBytes"])):
        answer = authenticate(wire, token, version)
    return answer


def log_in_with_bare_tokens(wire, mechanism, user, password):
    """Performs the exchange of SaslHandshake v0, in which a failure closes the connection."""
    assert handshake(wire, mechanism, version=0)["ErrorCode"] == 0
    exchange, answer = tokens(mechanism, user, password), None
    while token := _next(exchange, answer):
        wire.send_raw(struct.pack(">i", len(token)) + token)
        answer = wire.read_frame()


def _next(exchange, answer):
    try:
        return exchange.send(answer if answer is None else bytes(answer))
    except StopIteration:
        return None
