"""Runs each language's linter on the files of the current repository that are not listed in exempt.txt.

Rust in the Cargo workspace is left to `tests/run fmt clippy`.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
SEPARATE_CRATES = [Path("broker/fuzz"), Path("bench/unavoidable")]
# A run is too short to gain from the optimizing compiler of the JVM.
QUICK_JVM = ["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"]
LANGUAGES = {
    ".py": "python",
    ".sh": "shell",
    ".js": "javascript",
    ".cjs": "node",
    ".go": "go",
    ".java": "java",
    ".c": "c",
    ".h": "c",
    ".rs": "rust",
}

Command = list[str | Path]


def language_of(path: Path) -> str | None:
    if path.suffix:
        return LANGUAGES.get(path.suffix)
    with path.open("rb") as file:
        first_line = file.readline(200).rstrip()
    if not first_line.startswith(b"#!"):
        return None
    return "python" if b"python" in first_line else "shell"


def new_files() -> dict[str | None, list[Path]]:
    """The tracked and untracked files that are not exempt, by language."""
    exempt = set((HERE / "exempt.txt").read_text().splitlines())
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], text=True)
    found: dict[str | None, list[Path]] = {}
    for path in map(Path, sorted(set(listed.split("\0")) - exempt)):
        if path.is_file():
            found.setdefault(language_of(path), []).append(path)
    return found


def is_test(path: Path) -> bool:
    return "tests" in path.parts or path.name.startswith("test_")


def commands(files: dict[str | None, list[Path]], scratch: str) -> Iterator[Command]:
    if python := files.get("python"):
        yield [sys.executable, "-m", "ruff", "check", "--quiet", "--no-cache", "--config", HERE / "ruff.toml", *python]
        # The cache holds the standard library's types, which take most of the time of one run.
        mypy: Command = [sys.executable, "-m", "mypy", "--no-error-summary", "--config-file", HERE / "mypy.ini"]
        mypy += ["--cache-dir", Path(scratch, "mypy")]
        # Scripts in different directories may have the same module name, so each directory is checked on its own.
        sources = [path for path in python if not is_test(path)]
        for directory in sorted({path.parent for path in sources}):
            yield [*mypy, "--scripts-are-modules", *(path for path in sources if path.parent == directory)]
    if shell := files.get("shell"):
        yield ["shellcheck", "--external-sources", *shell]
    if scripts := files.get("javascript"):
        tools = Path(os.environ["NODE_PATH"], ".bin")
        yield [tools / "eslint", "--max-warnings", "0", "--config", HERE / "eslint.config.cjs", *scripts]
        edition = ["--target", "es2022", "--module", "es2022"]
        yield [tools / "tsc", "--checkJs", "--strict", "--noEmit", "--skipLibCheck", *edition, *scripts]
    if programs := files.get("node"):
        eslint = Path(os.environ["NODE_PATH"], ".bin/eslint")
        yield [eslint, "--max-warnings", "0", "--config", HERE / "eslint.config.cjs", *programs]
    for path in files.get("go", []):
        yield ["sh", "-c", 'gofmt "$1" | diff -u "$1" -', "gofmt", path]
    for path in files.get("java", []):
        # The older sources that it refers to are compiled first, so that only its own warnings count.
        own = (f"OTTLA_TEST_{folder.upper()}_LIBS" for folder in ("containers", "sqs") if folder in path.parts)
        libraries = next(own, "OTTLA_KAFKA_LIBS")
        javac: Command = ["javac", "-d", scratch, "-cp", f"{scratch}:{os.environ.get(libraries, scratch)}/*"]
        javac += QUICK_JVM
        if "flink" not in path.parts:
            yield [*javac, "-nowarn", "-sourcepath", path.parent, path]
            yield [*javac, "-Xlint:all,-classfile,-processing,-path", "-Werror", path]
    for path in files.get("c", []):
        yield ["cc", "-std=gnu23", "-fsyntax-only", "-Wall", "-Wextra", "-Werror", path]
    for crate in SEPARATE_CRATES:
        if rust := [path for path in files.get("rust", []) if path.is_relative_to(crate)]:
            new = [f"--bin={path.stem}" for path in rust if path.parent.name == "fuzz_targets"]
            yield ["cargo", "clippy", "--locked", "--manifest-path", crate / "Cargo.toml", *new, "--", "-D", "warnings"]


def main() -> int:
    files = new_files()
    with tempfile.TemporaryDirectory() as scratch:
        codes = [subprocess.run(command, check=False).returncode for command in commands(files, scratch)]
    counts = ", ".join(f"{len(paths)} {name}" for name, paths in files.items() if name not in (None, "rust"))
    print(f"linted {counts or 'no'} files")
    return int(any(codes))


if __name__ == "__main__":
    sys.exit(main())
