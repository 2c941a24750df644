"""Within a crate of several parts, modules import only downwards. The pure crates cannot perform I/O."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
LOWEST_FIRST = {
    "node": "probe process network config file_modes metrics disk tls authorization rpc metadata quotas lib",
    "replication/driver": "replicas cleaner membership fetcher lib",
    "access": "authentication gateway lib",
    "server": "recovery activity observability balancing bootstrap api broker lib",
}
PURE = [ROOT / "broker" / name for name in ("types", "records", "metadata", "controller")]
PURE += sorted(ROOT.glob("broker/*/core"))


@pytest.mark.parametrize("crate", LOWEST_FIRST)
def test_no_module_imports_a_higher_one(crate):
    source, layers, upwards = ROOT / "broker" / crate / "src", LOWEST_FIRST[crate].split(), []
    for path in source.rglob("*.rs"):
        module, text = path.relative_to(source).parts[0].removesuffix(".rs"), path.read_text()
        assert "crate::{" not in text, f"{path}: a grouped import would escape this check"
        imported = set(re.findall(r"\bcrate::(\w+)", re.sub(r"//.*", "", text)))
        upwards += [(path, name) for name in imported.difference(layers[: layers.index(module) + 1])]
    assert not upwards


def test_a_pure_crate_depends_only_on_pure_ones():
    manifests = [(folder / "Cargo.toml").read_text() for folder in PURE]
    names = {re.findall(r'name = "(.*)"', manifest)[0] for manifest in manifests}
    for manifest in manifests:
        assert set(re.findall(r"(?m)^(ottla-[\w-]+|tokio)\b", manifest)) <= names
