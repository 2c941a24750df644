"""The option that extends the stored lists."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--add-surface", action="store_true", help="add the new entries of the public surface to lists/")
