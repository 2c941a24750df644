"""The archive, its systemd unit, and the cluster of docs/operate/production.md."""

import contextlib
import re
import subprocess

from harness import (
    ROOT,
    artifact,
    assert_record,
    assert_serves,
    commit_of,
    free_addresses,
    run,
    started,
    write_record,
)


def test_the_checksums_cover_every_file():
    folder = artifact("SHA256SUMS").parent
    checked = run("sha256sum", "--check", "SHA256SUMS", cwd=folder).splitlines()
    assert sorted(checked) == sorted(f"{path.name}: OK" for path in folder.glob("ottla-*"))
    assert len(checked) == 5


def test_the_binaries_are_static(prefix):
    assert "INTERP" not in run("readelf", "-l", prefix / "bin/ottla", prefix / "bin/ottla-operator")


def test_both_programs_name_a_commit_of_this_repository(prefix, ottla):
    assert commit_of(ottla) == commit_of(prefix / "bin/ottla-operator")
    assert run("git", "-C", ROOT, "cat-file", "-t", commit_of(ottla).removesuffix("-dirty")) == "commit"


def test_every_file_has_the_version_of_the_binaries(prefix, ottla, image):
    version = run(ottla, "--version").split()[1]
    assert run(prefix / "bin/ottla-operator", "--version").split()[1] == version == image.rpartition(":")[2]
    for path in artifact("SHA256SUMS").parent.glob("ottla-*"):
        assert f"-{version}" in path.name


def test_the_binary_has_what_a_backtrace_needs(ottla):
    assert ".eh_frame" in run("readelf", "--sections", ottla)
    assert "ottla::main" in run("nm", "--demangle", ottla)


def test_each_name_runs_its_own_program(prefix):
    for name in ("ottla", "ottla-operator"):
        assert run(prefix / "bin" / name, "--version").split()[0] == name


def test_the_pages_that_messages_name_are_included(prefix, ottla):
    texts = ottla.read_bytes() + (prefix / "lib/systemd/system/ottla.service").read_bytes()
    pages = {page.decode() for page in re.findall(rb"docs/[a-z/-]+\.md", texts)}
    assert "docs/troubleshoot/recovery.md" in pages
    assert [page for page in pages if not (prefix / "share/doc/ottla" / page).is_file()] == []


def test_completions_and_licences_are_included(prefix):
    share = prefix / "share"
    assert "_ottla" in run("bash", "-c", "source bash-completion/completions/ottla && complete -p ottla", cwd=share)
    for path in ("zsh/site-functions/_ottla", "fish/vendor_completions.d/ottla.fish"):
        assert "consume" in (share / path).read_text()
    for name in ("LICENSE", "licenses.txt", "sbom.spdx.json"):
        assert "Apache" in (share / "ottla" / name).read_text()


def test_the_binary_serves_a_record(ottla, tmp_path):
    assert_serves(ottla, tmp_path)


def test_the_binary_serves_a_record_without_proc_and_sys(ottla, tmp_path):
    hide = 'mount -t tmpfs none /sys && mount -t tmpfs none /proc && exec "$0" "$@"'
    assert_serves(ottla, tmp_path, ["unshare", "--map-root-user", "--mount", "sh", "-c", hide, ottla, "broker"])


def test_the_unit_is_valid_and_its_command_serves_with_the_sample_configuration(prefix, ottla, tmp_path):
    for path in (prefix / "lib/systemd/system/ottla.service", prefix / "share/ottla/server.properties"):
        text = path.read_text().replace("/usr/local", str(prefix)).replace("/etc/ottla", str(tmp_path))
        (tmp_path / path.name).write_text(text.replace("/var/lib/ottla", f"{tmp_path}/data"))
    unit = tmp_path / "ottla.service"
    # An unknown key only causes a warning.
    assert "ottla" not in run("systemd-analyze", "verify", unit, stderr=subprocess.STDOUT)
    assert_serves(ottla, tmp_path, re.search("ExecStart=(.*)", unit.read_text())[1].split())
    assert (tmp_path / "data/greetings-0").is_dir()


def test_a_broker_is_not_ready_while_it_is_down_or_lacks_a_quorum(ottla, tmp_path):
    address, second, third, http = free_addresses(4)

    def refusal(*flags):
        done = subprocess.run([ottla, "ready", "--http", http, *flags], capture_output=True, text=True)
        assert done.returncode == 1
        return done.stderr

    assert "refused" in refusal()
    voters = f"controller.quorum.voters=1@{address},2@{second},3@{third}"
    with started(ottla, "broker", "--listen", address, "--http", http, "--set", voters, cwd=tmp_path):
        while "refused" in (reason := refusal("--wait", "1")):
            pass
        assert "starting" in reason


def test_the_cluster_of_the_manual_keeps_a_record_through_a_rolling_restart(ottla, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page = (ROOT / "docs/operate/production.md").read_text().replace("/etc/ottla", str(tmp_path))
    server, client = re.findall(r"```properties\n(.*?)```", page, re.DOTALL)
    certificates = re.search(r"```sh\n(openssl.*?)```", page, re.DOTALL)[1]
    run("sh", "-ec", certificates.replace("DNS:$host", "IP:127.0.0.1"))
    (tmp_path / "ottla-1.example.com.pem").rename(tmp_path / "broker.pem")
    (tmp_path / "users.properties").write_text("admin=PASSWORD\n")
    (tmp_path / "admin.properties").write_text(client)
    nodes, free = (1, 2, 3), iter(free_addresses(9))
    addresses = {(node, port): next(free) for node in nodes for port in (9091, 9093, 9644)}
    env = {"OTTLA_BOOTSTRAP": addresses[1, 9093], "OTTLA_COMMAND_CONFIG": f"{tmp_path}/admin.properties"}

    def start(node):
        text = server.replace("node.id=1", f"node.id={node}").replace("//ottla-1.", f"//ottla-{node}.")
        address = r"(?:ottla-(\d)\.example\.com)?:(9\d{3})"
        text = re.sub(address, lambda found: addresses[int(found[1] or node), int(found[2])], text)
        config = tmp_path / f"{node}.properties"
        config.write_text(text.replace("/var/lib/ottla", f"{tmp_path}/data-{node}"))
        return stack.enter_context(started(ottla, "broker", "--config", config))

    with contextlib.ExitStack() as stack:
        brokers = {node: start(node) for node in nodes}
        for node in nodes:
            run(ottla, "ready", "--http", addresses[node, 9644], "--wait", 60)
        write_record(ottla, env=env)
        for node in nodes:
            run(ottla, "cluster", "permit", "ask", node, "--wait", 60, env=env)
            brokers[node].terminate()
            assert brokers[node].wait() == 0
            start(node)
            run(ottla, "ready", "--http", addresses[node, 9644], "--wait", 60)
        assert_record(ottla, env=env)
