"""Builds from the sources."""

import os
import shutil
import subprocess

import pytest

from harness import ROOT, assert_serves, commit_of, head, run


@pytest.fixture(autouse=True)
def _outside_the_checkout(monkeypatch, tmp_path):
    monkeypatch.delenv("OTTLA_COMMIT", raising=False)
    monkeypatch.setenv("PATH", run("rustc", "--print", "sysroot") + "/bin", prepend=os.pathsep)
    monkeypatch.chdir(tmp_path)


def cargo_install(repository, package, root, target_dir, *options):
    env = {"CARGO_TARGET_DIR": str(target_dir)}
    run("cargo", "install", "--locked", *options, "--git", repository.as_uri(), package, "--root", root, env=env)


@pytest.mark.timeout(3600)
def test_the_binary_from_cargo_install_serves_a_record(tmp_path):
    commit = head(ROOT)
    target = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
    cargo_install(ROOT, "ottla-cli", tmp_path, target, "--profile", "dist")
    assert commit_of(tmp_path / "bin/ottla") == commit
    assert_serves(tmp_path / "bin/ottla", tmp_path)


def test_a_new_commit_recompiles_only_the_binary(tmp_path, monkeypatch):
    source, target = tmp_path / "source", tmp_path / "target"
    shutil.copytree(ROOT / "packaging/commit/src", source / "commit/src")
    (source / "src").mkdir()
    for path, text in {
        "commit/Cargo.toml": 'package = {name = "commit", edition = "2024"}\nlib.proc-macro = true',
        "Cargo.toml": 'package = {name = "app", edition = "2024"}\ndependencies.commit.path = "commit"',
        "src/lib.rs": "",
        "src/main.rs": 'fn main() { println!("{}", commit::commit!()) }',
    }.items():
        (source / path).write_text(text)
    monkeypatch.chdir(source)
    monkeypatch.setenv("CARGO_HOME", f"{tmp_path}/cargo")

    def build(**env):
        """Returns the number of compiled crates, and the commit that the program prints."""
        messages = run("cargo", "build", "--all-targets", "--message-format=json", "--target-dir", target, env=env)
        return messages.count('"fresh":false'), run(target / "debug/app")

    def commit():
        run("git", "add", ".")
        run("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--allow-empty", "-m", "next")
        return head(source)

    assert build()[1] == "unknown"
    assert build(OTTLA_COMMIT="given") == (1, "given")
    run("git", "init", "--quiet")
    for before in (["status"], ["pack-refs", "--all"], ["checkout", "--detach"], ["checkout", "-b", "other"]):
        for step in (commit, lambda before=before: run("git", *before), commit):
            step()
            assert build() in [(0, head(source)), (1, head(source))]
    assert build()[0] == 0
    cargo_install(source, "app", tmp_path, target)
    assert run(tmp_path / "bin/app") == head(source)


def test_a_glibc_that_cannot_resolve_names_statically_is_refused(tmp_path):
    (tmp_path / "features.h").write_text("#define __GLIBC_MINOR__ 31\n")
    env = os.environ | {"CC": f"cc -I{tmp_path}", "CARGO_BUILD_TARGET": "aarch64-unknown-linux-gnu"}
    done = subprocess.run([ROOT / "packaging/build", tmp_path / "out"], env=env, capture_output=True, text=True)
    assert done.returncode == 1
    assert "glibc 2.31 cannot resolve host names" in done.stderr
