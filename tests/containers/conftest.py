"""The image for tests, on a daemon that cannot pull the helper images of Testcontainers."""

import os

import pytest

os.environ |= {
    "TESTCONTAINERS_RYUK_DISABLED": "true",
    "TESTCONTAINERS_CHECKS_DISABLE": "true",
    # The modules would look for a gateway if the tests themselves ran in a container.
    "TESTCONTAINERS_HOST_OVERRIDE": "localhost",
    "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
}


@pytest.fixture(scope="session")
def image():
    return os.environ["OTTLA_TEST_IMAGE"]
