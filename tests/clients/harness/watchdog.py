"""A pytest plugin that ends the process of a test which hangs in native code, and prints where.

pytest-timeout interrupts a test with a signal, which Python handles only after a library such as librdkafka returns.
"""

import faulthandler
import os

import pytest
from pytest_timeout import Settings

_STDERR = pytest.StashKey[int]()


def pytest_configure(config: pytest.Config) -> None:
    # During a test, pytest captures the original descriptor.
    config.stash[_STDERR] = os.dup(2)


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Settings) -> None:
    faulthandler.dump_traceback_later(2 * settings.timeout, file=item.config.stash[_STDERR], exit=True)


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_cancel_timer() -> None:
    faulthandler.cancel_dump_traceback_later()
