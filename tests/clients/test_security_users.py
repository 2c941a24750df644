"""`ottla broker --secure` and `ottla user`."""

import os
import stat

import pytest

from harness import brokers, sasl
from harness.security import Profile
from harness.tools import KafkaTools, in_background, run
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Ottla's own commands")


class Laptop(brokers.Ottla):
    def command(self):
        return [self.binary(), "broker", "--secure", "--listen", self.bootstrap, "--http", "none"]

    @property
    def files(self):
        return self.folder / "ottla-data" / "security"

    def wait_ready(self, timeout=60):
        eventually(lambda: "OTTLA_COMMAND_CONFIG" in self.output(), timeout)

    def ottla(self, *arguments, config=None, **options):
        config = config or self.files / "client.properties"
        return run([self.binary(), *arguments, "-b", self.bootstrap, "--command-config", config], **options)

    def config_of(self, user, password, mechanism="SCRAM-SHA-512"):
        profile = Profile(ca=str(self.files / "ca.crt"), mechanism=mechanism, user=user, password=password)
        return profile.write_properties(self.folder / f"{user}.properties")


@pytest.fixture(scope="module")
def laptop():
    with Laptop() as broker:
        yield broker


def test_the_generated_files_work_with_each_tool(laptop):
    laptop.ottla("topic", "create", "orders")
    run(["kcat", "-F", laptop.files / "librdkafka.properties", "-P", "-t", "orders"], "hello\n")
    assert run(["kcat", "-F", laptop.files / "librdkafka.properties", "-C", "-t", "orders", "-e"]) == "hello\n"
    assert "orders" in KafkaTools(laptop.bootstrap)("topics", "--list", "--command-config", laptop.files / "client.properties")
    assert {stat.S_IMODE(os.stat(file).st_mode) for file in laptop.files.iterdir()} == {0o600}
    assert (laptop.files / "users.properties").read_text().strip().removeprefix("admin=") not in laptop.output(1000)


def test_the_life_of_a_user(laptop):
    def attempt(password, mechanism="SCRAM-SHA-512"):
        return laptop.ottla("user", "list", config=laptop.config_of("alice", password, mechanism), check=False)[1]

    generated = laptop.ottla("user", "create", "alice").strip()
    assert laptop.ottla("user", "list").split()[-3:] == ["alice", "SCRAM-SHA-512", "4096"]
    assert "already exists" in laptop.ottla("user", "create", "alice", check=False)[1]
    assert "CLUSTER_AUTHORIZATION_FAILED" in attempt(generated), "alice is authenticated, but has no ACL"
    assert "set sasl.mechanism to one of SCRAM-SHA-256, SCRAM-SHA-512" in attempt(generated, "PLAIN")

    assert laptop.ottla("user", "set-password", "alice", "--password-file", "-", stdin="new secret\n") == ""
    for mechanism in sasl.SCRAM:
        assert "SASL_AUTHENTICATION_FAILED" in attempt(generated, mechanism)
        assert "CLUSTER_AUTHORIZATION_FAILED" in attempt("new secret", mechanism)
    laptop.ottla("user", "delete", "alice")
    assert "SASL_AUTHENTICATION_FAILED" in attempt("new secret")


def test_a_soak_waits_for_its_user_and_acl_only_if_asked_to(laptop):
    config = laptop.config_of("late", "secret")
    soak = ["soak", "late", "--partitions=2", "--seconds=1", "--delete"]
    for timeout in (0, 1):
        code, output = laptop.ottla(*soak, f"--startup-timeout={timeout}", config=config, check=False)
        assert code == 1 and "SASL_AUTHENTICATION_FAILED" in output and ("still waiting" in output) == bool(timeout)

    command = [laptop.binary(), *soak, "--startup-timeout=60", "-b", laptop.bootstrap, "--command-config", config]
    with in_background(command) as process:
        assert "SASL_AUTHENTICATION_FAILED" in process.stdout.readline()
        laptop.ottla("user", "create", "late", "--password-file", "-", stdin="secret")
        laptop.ottla("acl", "add", "--principal", "User:late", "--topic", "late", "--operation", "all")
        assert "verdict ok" in process.stdout.read() and process.wait() == 0
    laptop.ottla("user", "delete", "late")


def test_a_restart_does_not_undo_a_password_change():
    with Laptop() as broker:
        changed = broker.ottla("user", "create", "other").strip()
        broker.ottla("user", "set-password", "admin", "--mechanism", "SCRAM-SHA-512", "--password-file", "-", stdin=changed)
        config = broker.config_of("admin", changed)
        broker.stop()
        broker.log_path.unlink()
        broker.restart()
        assert "other" in broker.ottla("user", "list", config=config)
        assert "SASL_AUTHENTICATION_FAILED" in broker.ottla("user", "list", check=False)[1]
