"""The static binary on hosts whose name-service modules would crash it, with and without DNS."""

import subprocess
import sys

import pytest

from harness import assert_record, run, started, write_record

MODULES = ("myhostname", "resolve", "mdns4_minimal", "mymachines", "sss", "systemd")
NSSWITCH = {
    "rhel": "passwd: sss files systemd\nhosts: files dns myhostname\n",
    "fedora": "hosts: myhostname files mdns4_minimal [NOTFOUND=return] resolve [!UNAVAIL=return] dns\n",
    "arch": "hosts: mymachines resolve [!UNAVAIL=return] files myhostname dns\n",
    "malformed": "hosts: files [NOTFOUND\n",
}
MODULE_LOADED = 99
# Answers every question for an IPv4 address with 127.0.0.1, and any other with no record.
DNS_SERVER = r"""
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
print(flush=True)
while True:
    query, client = server.recvfrom(512)
    count = int(query.endswith(b"\0\1\0\1"))
    header = query[:2] + bytes([0x81, 0x80, 0, 1, 0, count, 0, 0, 0, 0])
    server.sendto(header + query[12:] + count * bytes.fromhex("c00c 0001 0001 00000000 0004 7f000001"), client)
"""


@pytest.fixture
def host(request, tmp_path, monkeypatch):
    """The prefix of a command that runs in a network of its own, where loading a module ends the process."""
    monkeypatch.chdir(tmp_path)
    trap = f"#include <unistd.h>\n__attribute__((constructor)) void trap(void) {{ _exit({MODULE_LOADED}); }}"
    run("cc", "-shared", "-fPIC", "-xc", "-o", "trap.so", "-", input=trap)
    for module in MODULES:
        (tmp_path / f"libnss_{module}.so.2").symlink_to("trap.so")
    files = {
        "nsswitch.conf": NSSWITCH[getattr(request, "param", "rhel")],
        "resolv.conf": "nameserver 127.0.0.1\n",
        "hosts": "127.0.0.1 listed.test\n",
    }
    script = "ip link set lo up"
    for name, text in files.items():
        (tmp_path / name).write_text(text)
        script += f"; mount --bind {name} /etc/{name}"
    unshare = ["unshare", "--map-root-user", "--mount", "--net", "sh", "-ec", f"{script}; echo ready; exec sleep 600"]
    with started(*unshare, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"ready\n"
        enter = ["nsenter", f"--target={holder.pid}", "--user", "--preserve-credentials", "--mount", "--net", "--wd"]
        yield [*enter, "env", "-i", f"LD_LIBRARY_PATH={tmp_path}"]


def test_another_static_program_loads_a_module(host):
    source = '#include <netdb.h>\nint main(void) { return !gethostbyname("unknown.test"); }'
    run("cc", "-static", "-xc", "-o", "lookup", "-", input=source)
    assert subprocess.run([*host, "./lookup"]).returncode == MODULE_LOADED


@pytest.mark.parametrize("host", NSSWITCH, indirect=True)
def test_brokers_outlast_a_failure_of_dns_and_then_serve_a_record(host, ottla):
    def broker(node, name):
        flags = ["--listen", f"127.0.0.1:909{node}", "--http", f"127.0.0.1:964{node}", "--data-dir", f"data-{node}"]
        flags += ["--set", f"node.id={node}", "--set", f"advertised.listeners=PLAINTEXT://{name}:909{node}"]
        flags += ["--set", "controller.quorum.voters=1@listed.test:9091,2@in-dns.test:9092"]
        return started(*host, ottla, "broker", *flags)

    with broker(1, "listed.test") as first, broker(2, "in-dns.test") as second:
        client = [*host, "OTTLA_BOOTSTRAP=in-dns.test:9092", ottla]
        assert subprocess.run([*client, "topic", "list"]).returncode == 3
        assert subprocess.run([*host, ottla, "ready", "--http", "listed.test:9641", "--wait", "2"]).returncode == 1
        assert (first.poll(), second.poll()) == (None, None)
        # Without -S, Python would look for its user's home, and load a module itself.
        with started(*host, sys.executable, "-S", "-c", DNS_SERVER, stdout=subprocess.PIPE) as dns:
            assert dns.stdout.readline() == b"\n"
            for node in (1, 2):
                run(*host, ottla, "ready", "--http", f"listed.test:964{node}", "--wait", 60)
            write_record(*client)
            assert_record(*client)


def test_the_operator_looks_for_its_home_without_a_module(host, prefix):
    command = [*host, prefix / "bin/ottla-operator", "--broker-image", "ottla"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 1
    assert "kubeconfig" in done.stderr
