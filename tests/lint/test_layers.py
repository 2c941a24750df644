"""The server's modules import only downwards."""

import re
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2] / "broker/server/src"
LOWEST_FIRST = """
    probe process network config metrics disk tls authorization rpc metadata quotas recovery replicas cleaner
    membership authentication fetcher tier coordinator groups transactions queues mirror activity console
    observability balancing bootstrap api broker lib
"""


def test_no_module_imports_a_higher_one():
    layers, upwards = LOWEST_FIRST.split(), []
    for path in SOURCE.rglob("*.rs"):
        module, text = path.relative_to(SOURCE).parts[0].removesuffix(".rs"), path.read_text()
        assert "crate::{" not in text, f"{path}: a grouped import would escape this check"
        imported = set(re.findall(r"\bcrate::(\w+)", re.sub(r"//.*", "", text)))
        upwards += [(path, name) for name in imported.difference(layers[: layers.index(module) + 1])]
    assert not upwards
