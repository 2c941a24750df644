"""Clients of a secure cluster that run outside Kubernetes, and a CA for them."""

import base64
import contextlib
import http.server
import json
import socket
import ssl
import subprocess
import threading
import time

from confluent_kafka import KafkaException, Producer

PASSWORD = "correct-horse-battery"
SCRAM = {"type": "scram"}


def secret(namespace, name):
    """The decoded values of a Secret."""
    return {key: base64.b64decode(value).decode() for key, value in namespace.get("secret", name)["data"].items()}


def put_secret(namespace, name, values):
    namespace.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": values})


def listener(cluster, name):
    """The status of a listener."""
    return next(item for item in cluster.status()["listeners"] if item["name"] == name)


def trusted(cluster):
    """The CAs that the operator publishes for clients."""
    return cluster.namespace.get("configmap", f"{cluster.name}-ca")["data"]["ca.crt"]


def add_user(cluster, user):
    cluster.namespace.run("exec", "-i", f"{cluster.name}-0", "--", "/ottla", "user", "create", user, "--password-file=-", stdin=PASSWORD)


def scram_secret(cluster, user):
    """Creates a Secret with the client properties of `user`, and returns its name."""
    name = f"{cluster.name}-{user}-client"
    jaas = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{PASSWORD}";'
    lines = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", f"sasl.jaas.config={jaas}",
             "ssl.truststore.location=/client/ca.crt"]
    put_secret(cluster.namespace, name, {"client.properties": "\n".join(lines), "ca.crt": trusted(cluster)})
    return name


def scram_client(cluster, name, user, password=PASSWORD):
    """The librdkafka settings of a SCRAM user on the listener `name`."""
    return {"bootstrap.servers": listener(cluster, name)["bootstrap"], "ssl.ca.pem": trusted(cluster),
            "security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user, "sasl.password": password}


def send(settings, topic, partitions=3):
    """Sends a record to each partition over new connections. Raises the first error, even a retriable one."""
    errors, delivered = [], []
    producer = Producer({**settings, "error_cb": errors.append, "log_level": 0, "message.timeout.ms": 60_000})
    for partition in range(partitions):
        producer.produce(topic, b"x", partition=partition, on_delivery=lambda error, _: (errors if error else delivered).append(error))
    while len(delivered) < partitions and not errors:
        producer.poll(0.05)
    producer.purge()
    if errors:
        raise KafkaException(errors[0])
    return True


class Reconnecting:
    """Keeps sending with new clients, each of which reads its settings again. No attempt may fail."""

    def __init__(self, settings, topic):
        self.sent, self.error, self.stopped = 0, None, threading.Event()
        self.thread = threading.Thread(target=self.run, args=(settings, topic))

    def run(self, settings, topic):
        try:
            while not self.stopped.wait(0.2):
                self.sent += send(settings(), topic)
        except Exception as error:  # pylint: disable=broad-exception-caught
            self.error = error

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, kind, *_):
        self.stopped.set()
        self.thread.join()
        print(f"reconnecting clients: {self.sent}")
        assert kind or (self.error is None and self.sent > 0), self.error


def presented(address):
    """The certificate that a listener presents, in PEM format."""
    host, _, port = address.rpartition(":")
    return ssl.get_server_certificate((host, int(port)), timeout=30)


def answers(address, identity=None):
    """True if a broker responds to ApiVersions, in plaintext or over TLS with the files of a client certificate."""
    try:
        with socket.create_connection(address, timeout=30) as plain:
            connection = plain
            if identity:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                context.load_cert_chain(*identity)
                connection = context.wrap_socket(plain)
            connection.sendall(bytes.fromhex("0000000a 0012 0000 00000007 ffff"))
            return connection.recv(8)[4:] == bytes.fromhex("00000007")
    except (ssl.SSLError, ConnectionError):
        return False


class Authority:
    """Signs certificates with OpenSSL, with the CA of a Secret or with a new one."""

    KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]

    def __init__(self, folder, values=None):
        folder.mkdir()
        self.folder, self.certificate, self.key = folder, folder / "ca.crt", folder / "ca.key"
        if values:
            self.certificate.write_text(values["tls.crt"])
            self.key.write_text(values["tls.key"])
        else:
            self.request("Test CA", self.certificate, self.key)

    def request(self, name, certificate, key, *args):
        subprocess.run(["openssl", "req", "-x509", *self.KEY, "-subj", f"/CN={name}", "-out", certificate, "-keyout", key, *args],
                       check=True, capture_output=True)

    def issue(self, name, dns_names=(), addresses=()):
        """Returns the paths of a new certificate and its key."""
        files = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        names = ",".join([*(f"DNS:{item}" for item in dns_names), *(f"IP:{item}" for item in addresses)])
        self.request(name, *files, "-CA", self.certificate, "-CAkey", self.key, "-addext", "basicConstraints=critical,CA:FALSE",
                     *(["-addext", f"subjectAltName={names}"] if names else []))
        return files


@contextlib.contextmanager
def identity_provider(authority, address):
    """Serves a JSON Web Key Set over HTTPS. Yields its URL and a function that signs claims."""
    key = authority.folder / "tokens.key"
    openssl = lambda *args, stdin=None: subprocess.run(["openssl", *args], input=stdin, check=True, capture_output=True).stdout
    encode = lambda data: base64.urlsafe_b64encode(data).rstrip(b"=").decode()
    openssl("genrsa", "-out", key, "2048")
    modulus = bytes.fromhex(openssl("rsa", "-in", key, "-noout", "-modulus").decode().partition("=")[2])
    keys = json.dumps({"keys": [{"kty": "RSA", "alg": "RS256", "kid": "1", "n": encode(modulus), "e": "AQAB"}]}).encode()

    def sign(**claims):
        parts = [{"alg": "RS256", "kid": "1"}, {"iat": int(time.time()), "exp": int(time.time()) + 3600, **claims}]
        signed = ".".join(encode(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{encode(openssl('dgst', '-sha256', '-sign', key, stdin=signed.encode()))}"

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):  # pylint: disable=invalid-name
            self.send_response(200)
            self.send_header("Content-Length", str(len(keys)))
            self.end_headers()
            self.wfile.write(keys)

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("provider", addresses=[address]))
    with http.server.ThreadingHTTPServer((address, 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"https://{address}:{server.server_port}/keys", sign
        finally:
            server.shutdown()
