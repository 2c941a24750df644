"""Real applications that move between clusters, each with a ledger of its input.

The Kubernetes tests import this package as `clients.harness.applications`, so its imports must stay relative.
"""

import pytest

pytest.register_assert_rewrite(
    *(f"{__name__}.{module}" for module in ("consumers", "debezium", "karapace", "move", "streams"))
)
