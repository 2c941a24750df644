"""The generated reference describes the build under test, and the manual's index leads to every page."""

import re
import shutil
import sys
from pathlib import Path

import pytest

from harness.brokers import Ottla
from harness.tools import complete

ROOT = Path(__file__).resolve().parents[2]
INPUTS = ["broker/protocol/src", "charts/ottla", "crds", "docs/reference"]


def check(root):
    return complete([sys.executable, root / "docs/reference/generate.py", "--check", Ottla.binary()])


def test_the_reference_is_up_to_date():
    done = check(ROOT)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    "file,old,new,message",
    [
        ("crds/topics.ottla.dev.yaml", "default: Adopt", "default: Refuse", "+| `adoptionPolicy`"),
        ("charts/ottla/values.yaml", "\ntests:", "\nextra: 1\ntests:", "no comment above extra"),
    ],
)
def test_a_changed_source_fails_the_check(tmp_path, file, old, new, message):
    for folder in INPUTS:
        shutil.copytree(ROOT / folder, tmp_path / folder)
    (tmp_path / file).write_text((ROOT / file).read_text().replace(old, new))
    done = check(tmp_path)
    assert done.returncode == 1 and message in done.stdout + done.stderr


def test_a_broker_advertises_the_listed_versions():
    rows = re.findall(r"\| (\d+) \| (\d+)(?: to (\d+))? \|", (ROOT / "docs/reference/apis.md").read_text())
    with Ottla() as broker, broker.wire() as wire:
        advertised = wire.call("ApiVersions", version=0)["ApiKeys"]
    listed = {(int(key), int(first), int(last or first)) for key, first, last in rows}
    assert listed == {(api["ApiKey"], api["MinVersion"], api["MaxVersion"]) for api in advertised}


def test_the_index_links_to_every_page():
    docs = ROOT / "docs"
    pages = {str(page.relative_to(docs)) for page in docs.rglob("*.md") if page.parent.name != "decisions"}
    assert pages - set(re.findall(r"\]\(([^)#]+)", (docs / "README.md").read_text())) == {"README.md"}
