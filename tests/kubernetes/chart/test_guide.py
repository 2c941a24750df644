"""The guide documents every condition reason, and uses unambiguous resource names."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
GUIDE = (ROOT / "docs/troubleshoot/kubernetes.md").read_text()
CORE = ROOT / "operator" / "core" / "src"


def words(path, after=""):
    """The CamelCase string literals of a source file, such as "BrokerNotBack"."""
    text = (CORE / path).read_text()
    return set(re.findall(r'"([A-Z][a-z]+(?:[A-Z][a-z]+)*)"', text[text.index(after):].partition("#[cfg(test)]")[0]))


@pytest.mark.parametrize("path,after", [("status/conditions.rs", "fn update("), ("status/mod.rs", "fn as_str("),
                                        ("status/tolerance.rs", "fn update("), ("plan/operation.rs", "fn as_str("),
                                        ("topics/status.rs", "fn as_str("), ("status/tiered_storage.rs", "const PROBLEM")])
def test_every_reason_is_in_the_guide(path, after):
    found = words(path, after)
    assert len(found) > 5, "the pattern no longer matches the source file"
    assert sorted(word for word in found if f"`{word}`" not in GUIDE) == []


def test_commands_name_the_api_group():
    """Other operators define kinds called Cluster and Topic, too."""
    paths = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/*"), *ROOT.glob("charts/ottla/**/*.*")]
    bare = re.compile(r"kubectl (?:(?!/ottla)[^`\n])*[ ,](?:cluster|topic)s?(?:[ ,/`]|\.spec|$)", re.MULTILINE)
    found = [match for path in paths for match in bare.findall(path.read_text())]
    assert found == []
