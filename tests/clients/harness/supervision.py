"""A pytest plugin that fails the test during which a broker crashed, and keeps the brokers' files of a failed test."""

import contextlib
from collections.abc import Generator

import pytest

from . import brokers, evidence, exits

_HAS_FAILED = pytest.StashKey[bool]()


def pytest_configure() -> None:
    evidence.postponed = []


def _checked_phase() -> Generator[None, object, object]:
    exits.raised.clear()
    try:
        result = yield
    finally:
        # The crash replaces the failure that it caused, which remains visible as its context.
        brokers.for_each(list(brokers.launched), brokers.Broker.check_exit)
    if exits.raised:
        raise exits.raised[0]
    return result


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup() -> Generator[None, object, object]:
    return (yield from _checked_phase())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, object, object]:
    return (yield from _checked_phase())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None, object, object]:
    return (yield from _checked_phase())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and not item.stash.get(_HAS_FAILED, False):
        item.stash[_HAS_FAILED] = True
        if brokers.launched and (folder := brokers.keep_files(item.nodeid, brokers.launched)):
            report.sections.append(("files of the brokers", str(folder)))
    if report.when == "teardown":
        _run_postponed()
        _revive_crashed()
    return report


def pytest_sessionfinish() -> None:
    _run_postponed()


def _run_postponed() -> None:
    while evidence.postponed:
        evidence.postponed.pop(0)()


def _revive_crashed() -> None:
    """Restarts the shared brokers that crashed, so that later tests do not fail for the same reason."""
    crashed = [broker for broker in brokers.launched if broker.has_crashed and not broker.is_running]
    for broker in crashed:
        broker.launch()
    for broker in crashed:
        with contextlib.suppress(brokers.StartFailed, exits.UnexpectedExit):
            broker.wait_ready()
