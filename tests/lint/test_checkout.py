"""The copy in which CI runs has exactly the checkout's files, and only those that changed get a new time."""

import os
import subprocess
from pathlib import Path

LIBRARY = Path(__file__).resolve().parents[1] / "lib/checkout.sh"
LONG_AGO = 1_000_000_000


def git(folder, *arguments):
    command = ["git", "-C", folder, "-c", "user.name=test", "-c", "user.email=test@example.com", *arguments]
    return subprocess.check_output(command, text=True)


def update_copy(source, copy):
    subprocess.run(["bash", "-c", 'source "$0" && update_copy "$@"', LIBRARY, source, copy], check=True)


def files(folder):
    return {path.name: path.read_text() for path in folder.iterdir() if path.is_file()}


def test_another_clone_changes_only_the_files_that_differ(tmp_path):
    first, second, copy = (tmp_path / name for name in ("first", "second", "copy"))
    git(tmp_path, "init", "-q", first)
    for name in ("same", "committed", "edited", "deleted", "damaged"):
        (first / name).write_text("old")
    (first / ".gitignore").write_text("built\n")
    git(first, "add", ".")
    git(first, "commit", "-qm", "first")
    update_copy(first, copy)
    for name in files(copy):
        os.utime(copy / name, (LONG_AGO, LONG_AGO))
    for name in ("built", "left-over", "damaged"):
        (copy / name).write_text("by a test")

    git(tmp_path, "clone", "-q", "--depth=1", first.as_uri(), second)
    (second / "committed").write_text("new")
    git(second, "commit", "-qam", "second")
    (second / "edited").write_text("new")
    (second / "untracked").write_text("new")
    (second / "deleted").unlink()
    status = git(second, "status", "--short")
    update_copy(second, copy)

    assert files(copy) == files(second) | {"built": "by a test"}
    assert {name for name in files(copy) if (copy / name).stat().st_mtime == LONG_AGO} == {"same", ".gitignore"}
    assert git(copy, "rev-parse", "HEAD") == git(second, "rev-parse", "HEAD")
    assert git(second, "status", "--short") == status
