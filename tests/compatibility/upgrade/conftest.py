"""Provides the binary of the released build."""

import filecmp
import os

import pytest

from harness.brokers import Ottla


@pytest.fixture(scope="session")
def released():
    path = os.environ.get("OTTLA_TEST_RELEASED_BIN")
    assert path, "set OTTLA_TEST_RELEASED_BIN to the `ottla` binary of a released build"
    assert not filecmp.cmp(path, Ottla.binary(), shallow=False), "OTTLA_BIN is the released binary"
    return path
