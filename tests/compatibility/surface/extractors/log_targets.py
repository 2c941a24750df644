"""The targets that log filters accept: each module that logs, the modules around it, and the former names.

A run reaches few of the log statements, so these come from the sources. `test_former_log_targets.py` checks on the
programs that the former names take effect.
"""

import re
from collections.abc import Iterator
from pathlib import Path

from . import Surface
from .rust_items import items, tokens

ALIASES = "broker/observability/src/log_targets.rs"
_STATEMENT = re.compile(r"\b(?:trace|debug|info|warn|error|event)!\((?!\s*target:)")


def extract(root: Path) -> Surface:
    files = modules(root)
    targets = {former for former, successors in aliases(root).items() if set(successors) <= files.keys()}
    for module, file in files.items():
        source = file.read_text()
        targets |= set(re.findall(r'const \w+_TARGET: &str = "([^"]+)"', source))
        if _STATEMENT.search(source):
            parts = module.split("::")
            targets |= {"::".join(parts[:length]) for length in range(1, len(parts) + 1)}
    return Surface(targets)


def aliases(root: Path) -> dict[str, list[str]]:
    """The successors of each former target."""
    rows = re.findall(r'\(\s*"([\w:]+)",\s*&\[(.*?)\]', (root / ALIASES).read_text(), re.DOTALL)
    return {former: re.findall(r'"([\w:]+)"', successors) for former, successors in rows}


def modules(root: Path) -> dict[str, Path]:
    """The file of each module of the libraries that the programs contain."""
    found = {}
    for library in [*root.glob("broker/*/src/lib.rs"), *root.glob("operator/*/src/lib.rs")]:
        crate = re.findall(r'^name = "(.*)"', (library.parents[1] / "Cargo.toml").read_text(), re.MULTILINE)[0]
        if crate not in ("ottla-sim", "ottla-fuzz"):
            found |= dict(_submodules(crate.replace("-", "_"), library))
    return found


def _submodules(module: str, file: Path) -> Iterator[tuple[str, Path]]:
    yield module, file
    folder = file.parent if file.stem in ("lib", "mod") else file.with_suffix("")
    for item in items(tokens(file.read_text())) if folder.is_dir() else []:
        if item.head[-2:-1] == ["mod"] and item.body is None:
            name = item.head[-1]
            for child in filter(Path.exists, [folder / f"{name}.rs", folder / name / "mod.rs"]):
                yield from _submodules(f"{module}::{name}", child)
