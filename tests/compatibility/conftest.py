"""Makes pytest explain failed assertions in the modules that the tests share."""

import pytest

pytest.register_assert_rewrite("builds", "harness.transactions", "stored", "upgrade")
