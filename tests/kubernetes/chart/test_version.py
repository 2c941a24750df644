"""One number names the binaries, the image and the chart."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]


@pytest.mark.parametrize("files,prefix", [
    ("charts/ottla/Chart.yaml", "\nversion: "),
    ("charts/ottla/Chart.yaml", 'appVersion: "'),
    ("Dockerfile", "ARG VERSION="),
    ("packaging/test-image/Dockerfile", r"ottla(?::|-test:8\.)"),
    ("docs/develop/testing.md", r"ottla(?::|-test:8\.)"),
    ("examples/*.y*ml", "ottla:"),
    ("docs/start/*.md", "ottla(?:-operator)?[:-]"),
])
def test_files_name_the_version_of_the_binaries(files, prefix):
    text = "".join(path.read_text() for path in ROOT.glob(files))
    assert set(re.findall(prefix + r"(\d+\.\d+\.\d+)", text)) == {VERSION}
