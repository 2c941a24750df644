"""Keeps the logs, settings and data of brokers under OTTLA_TEST_KEEP, and delays their removal until a test ends."""

import contextlib
import os
import re
import shutil
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

MAX_BYTES_PER_TEST = 256 << 20
# A broken build fails most tests. Beyond this number of folders, only logs and settings are kept.
MAX_TESTS_WITH_DATA = 8
MAX_LOG_BYTES = 16 << 20

# The removals that wait for the end of the current test, or None without the plugin `harness.supervision`.
postponed: list[Callable[[], object]] | None = None


def after_test(removal: Callable[[], object]) -> None:
    if postponed is None:
        removal()
    else:
        postponed.append(removal)


def keep(test: str, logs: Mapping[str, Path], folders: Mapping[str, Path]) -> Path | None:
    """Copies files and folders to the relative paths that are their keys. Returns the test's folder, if any.

    The smallest files of `folders` are copied first, and `omitted.txt` lists those that exceed the limit.
    """
    if not (root := os.environ.get("OTTLA_TEST_KEEP")):
        return None
    target = Path(root) / re.sub(r"[^\w.-]+", "-", test).strip("-")[:200]
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir(parents=True)
    for name, path in logs.items():
        _copy_end(path, target / name, MAX_LOG_BYTES)
    is_early = sum(path.is_dir() for path in Path(root).iterdir()) <= MAX_TESTS_WITH_DATA
    room, omitted = MAX_BYTES_PER_TEST if is_early else -1, []
    for size, path, relative in sorted(_files(folders)):
        room -= size
        if room >= 0:
            _copy_end(path, target / relative, MAX_BYTES_PER_TEST)
        else:
            omitted.append(f"{relative} {size}\n")
    if omitted:
        (target / "omitted.txt").write_text("".join(omitted))
    return target


def _files(folders: Mapping[str, Path]) -> Iterator[tuple[int, Path, Path]]:
    for name, folder in folders.items():
        for parent, _, files in os.walk(folder):
            for path in (Path(parent, file) for file in files):
                # A running broker may remove a file at any time.
                with contextlib.suppress(OSError):
                    yield path.stat().st_size, path, name / path.relative_to(folder)


def _copy_end(source: Path, target: Path, max_bytes: int) -> None:
    with contextlib.suppress(OSError), source.open("rb") as reader:
        reader.seek(max(0, source.stat().st_size - max_bytes))
        target.parent.mkdir(parents=True, exist_ok=True)
        with target.open("wb") as writer:
            shutil.copyfileobj(reader, writer)
