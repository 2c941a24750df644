"""Runs each test with the binary of every released build in OTTLA_TEST_RELEASED_BIN."""

import filecmp
import os
from pathlib import Path

import pytest

from harness.brokers import Ottla

PATHS = os.environ.get("OTTLA_TEST_RELEASED_BIN", "").split(os.pathsep)


@pytest.fixture(scope="session", params=PATHS, ids=lambda path: Path(path).parent.name)
def released(request):
    path = request.param
    assert path, "set OTTLA_TEST_RELEASED_BIN to the `ottla` binaries of released builds, separated by colons"
    assert not filecmp.cmp(path, Ottla.binary(), shallow=False), "OTTLA_BIN is the released binary"
    return path
